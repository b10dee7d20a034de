/** Runs the commands and the scripts of docs/security/tokens.md with the built program. */
import { execFile } from "node:child_process";
import { symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, it } from "vitest";
import { findProgram, repositoryRoot } from "../../../load/lib/paths.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { startTestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { commandsIn } from "../docs/doc-commands.ts";

it("the commands of docs/security/tokens.md work as they are written", async ({ skip, onTestFinished }) => {
  if (findProgram("openssl") === null) skip("openssl is not installed here");
  const cwd = temporaryDirectory("tokens");
  onTestFinished(() => removeDirectory(cwd));
  const node = await startTestNode({ dataDir: join(cwd, "data") });
  onTestFinished(() => node.close());
  const page = readText("docs/security/tokens.md");
  for (const [, name, script] of page.matchAll(/as `([\w-]+\.mjs)`.*?```js\n(.*?)```/gs))
    writeFileSync(join(cwd, name!), script!);
  symlinkSync(join(repositoryRoot(), "node_modules"), join(cwd, "node_modules"));
  const env = {
    ...process.env,
    JANGADA_URL: node.url,
    PROGRAM: join(repositoryRoot(), "dist", "jangada.js"),
  };
  const run = async (text: string): Promise<string> =>
    (await promisify(execFile)("sh", ["-c", text.replace("npx jangada", 'node "$PROGRAM"')], { cwd, env }))
      .stdout;

  const commands = commandsIn(page).map(({ text }) => text);
  // The provider is an alternative to the issuer "shop", which has no prefix.
  const ofProvider = commands.filter((text) => text.includes("login.example"));
  for (const command of new Set([...ofProvider, ...commands])) await run(command);
  expect(await run("npx jangada issuer ls")).toContain("administrators: @broker-admins");
  const headers = { authorization: `Bearer ${(await run("node token.mjs")).trim()}` };
  const cart = (name: string) => fetch(`${node.url}/topic/messages?topic=carts/${name}`, { headers });
  expect(await (await cart("ana")).text()).toContain('"tea"');
  expect((await cart("bob")).status).toBe(403);
  expect(await run("JANGADA_TOKEN=$(node room-token.mjs) npx jangada history rooms/sailing")).toContain(
    "ahoy",
  );
  expect(await run("npx jangada token ls")).toMatch(/^shop\tuser ana\t[^\n]*\n$/);
  await run("npx jangada token revoke --issuer shop --user ana");
  expect((await cart("ana")).status).toBe(401);
});
