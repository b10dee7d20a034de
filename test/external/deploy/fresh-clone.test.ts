/** The README's first command in a fresh clone, as a newcomer types it: a page that answers and a message seen, within three minutes. */
import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { afterEach, expect, it } from "vitest";
import { Child } from "../../../load/lib/children.js";
import { repositoryRoot } from "../../../load/lib/paths.js";
import { freePort, removeDirectory, temporaryDirectory } from "../../../load/lib/support.js";
import { commandsOf } from "../../integration/docs/doc-commands.js";
import { readText } from "../../tidy/source.js";

const PATIENCE_MS = 180_000;

const directory = temporaryDirectory("clone");
const clone = join(directory, "jangada");
let node: Child | undefined;
afterEach(async () => {
  // npm, its shell and the node: what Ctrl-C on a terminal reaches.
  if (node !== undefined && !node.ended) process.kill(-node.pid, "SIGINT");
  await node?.exited;
  removeDirectory(directory);
});

it("serves its page and takes a message", { timeout: 2 * PATIENCE_MS }, async () => {
  const [command = ""] = commandsOf(readText("README.md"), "Run it");
  execFileSync("git", ["clone", "--quiet", repositoryRoot(), clone]);
  const http = await freePort();
  // Others may run a node where the page has it.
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
