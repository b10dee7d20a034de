/** Runs the README's first command in a fresh clone, which must start a working node within three minutes. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { afterEach, expect, it } from "vitest";
import { Child } from "../../../load/lib/children.ts";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { commandsOf } from "../../integration/docs/doc-commands.ts";
import { readText } from "../../tidy/source.ts";

const PATIENCE_MS = 180_000;

const directory = temporaryDirectory("clone");
const clone = join(directory, "jangada");
let node: Child | undefined;
afterEach(async () => {
  // Signal the whole process group (npm, its shell and the node), as Ctrl-C does.
  if (node !== undefined && !node.ended) process.kill(-node.pid, "SIGINT");
  await node?.exited;
  removeDirectory(directory);
});

it("in a fresh clone, the README's first command starts a node that serves the dashboard and accepts a publish", {
  timeout: 2 * PATIENCE_MS,
}, async () => {
  const [command = ""] = commandsOf(readText("README.md"), "Run it");
  execFileSync("git", ["clone", "--quiet", repositoryRoot(), clone]);
  const http = await freePort();
  // The README's ports may be in use on this machine.
  const env = { JANGADA_HTTP_PORT: String(http), JANGADA_MQTT_PORT: String(await freePort()) };
  node = await Child.start("sh", ["-c", command], { cwd: clone, env, ownGroup: true });
  await node.waitForLine(
    (line) => line.includes('"msg":"ready"') || undefined,
    PATIENCE_MS,
    "the node is ready",
  );
  const url = `http://127.0.0.1:${http}`;
  const page = await fetch(url);
  expect([page.status, await page.text()]).toEqual([200, expect.stringContaining("<title>Jangada")]);
  const posted = await fetch(`${url}/topics/room%2F1/messages`, { method: "POST", body: "hello" });
  expect(posted.status).toBe(201);
  expect(await (await fetch(`${url}/topics/room%2F1/messages`)).text()).toContain("hello");
});
