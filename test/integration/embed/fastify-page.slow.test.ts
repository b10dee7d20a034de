/** Runs the Fastify app of docs/web/frameworks.md in its own project, with a page that stays open while the app restarts. */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join, resolve } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { followStream } from "../../../clients/js/src/follow-stream.ts";
import { accepts, freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { readText } from "../../tidy/source.ts";
import { textUnder } from "../docs/doc-commands.ts";
import { seenUpTo } from "./fastify-app.ts";

const PAGE = readText("docs/web/frameworks.md");
const blocksOf = (text: string): string[] =>
  [...text.matchAll(/^```js\n(.*?)^```/gms)].map(([, code]) => code!);

it("the app streams each user's notes, and the page misses none across a restart", async () => {
  const [page = ""] = blocksOf(PAGE);
  const [program = "", room = "", ...untested] = blocksOf(textUnder(PAGE, "Fastify"));
  expect(untested).toEqual([]);
  const [cwd, port] = [temporaryDirectory("fastify-page"), await freePort(2)];
  onTestFinished(() => removeDirectory(cwd));
  mkdirSync(join(cwd, "node_modules"));
  symlinkSync(resolve("."), join(cwd, "node_modules/jangada"));
  for (const name of ["fastify", "@fastify"])
    symlinkSync(resolve("node_modules", name), join(cwd, "node_modules", name));
  const said = 'await app.jangada.publish("rooms/7", "hello");\n';
  writeFileSync(join(cwd, "app.mjs"), program.replace("process.once", `${room}${said}$&`));
  const run = async (at: number) => {
    const env = { ...process.env, PORT: String(at) };
    const child = spawn(process.execPath, ["app.mjs"], { cwd, env, stdio: ["ignore", "ignore", "inherit"] });
    const exit = once(child, "exit");
    onTestFinished(async () => void (await Promise.all([exit, child.kill("SIGKILL")])));
    await expect.poll(() => accepts(at)).toBe(true);
    return async () => expect(child.kill("SIGTERM") && (await exit)).toEqual([0, null]);
  };
  const url = `http://127.0.0.1:${port}`;
  const note = (user: string, body: string, at = port) =>
    fetch(`http://127.0.0.1:${at}/notes`, { method: "POST", headers: { cookie: `user=${user}` }, body });

  const stop = await run(port);
  expect((await fetch(`${url}/events`)).status).toBe(401);
  expect((await fetch(`${url}/events`, { headers: { cookie: "user=+" } })).status).toBe(400);
  const inRoom = await StreamClient.open(`${url}/rooms/7`, { cookie: "user=ana" });
  expect(await seenUpTo(inRoom, "said hello")).toEqual(['welcome {"user":"ana"}', "said hello"]);

  let stream: ReturnType<typeof followStream> | undefined;
  const followAsAna = (path: string, options: object) => {
    stream = followStream(url + path, { ...options, headers: { cookie: "user=ana" } });
  };
  const shown: string[] = [];
  const load = new Function("followStream", "console", page.replace(/^import .*/, ""));
  load(followAsAna, { log: (text: string) => shown.push(text) });
  onTestFinished(() => stream?.close());
  await expect.poll(() => stream?.lastEventId).toBeTruthy();
  await note("bo", "not hers");
  await note("ana", "1");
  await expect.poll(() => shown).toEqual(["1"]);
  await stop();
  // Use a port that the page does not know, so that it cannot receive this note live.
  const stopOther = await run(port + 1);
  await note("ana", "2", port + 1);
  await stopOther();
  await run(port);
  await note("ana", "3");
  await expect.poll(() => shown).toEqual(["1", "2", "3"]);
});
