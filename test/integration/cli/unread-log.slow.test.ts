/** Tests that a node keeps serving, and stops, while nothing reads its standard output. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { closeSync, constants, openSync } from "node:fs";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { connectAsync } from "mqtt";
import { expect, it, onTestFinished } from "vitest";
import { repositoryRoot } from "../../../load/lib/paths.ts";
import { freePort } from "../../../load/lib/support.ts";
import { emptyFolder } from "./pseudo-terminal.ts";

/** Starts a node, and makes it log more than a pipe or a socket holds. */
async function serveAndLog(stdout: number | "pipe", ...args: string[]) {
  const [http, mqtt] = [await freePort(), await freePort()];
  const flags = ["--data-dir", emptyFolder(), "--http-port", `${http}`, "--mqtt-port", `${mqtt}`, ...args];
  const child = spawn(process.execPath, [join(repositoryRoot(), "dist/jangada.js"), "serve", ...flags], {
    stdio: ["ignore", stdout, stdout],
  });
  onTestFinished(() => void child.kill("SIGKILL"));
  const status = (path: string) => fetch(`http://127.0.0.1:${http}${path}`).then((it) => it.status, String);
  await expect.poll(() => status("/readyz"), { timeout: 60_000 }).toBe(200);
  for (let round = 0; round < 10; round += 1) {
    const ids = Array.from({ length: 50 }, (_, nth) => `${round}-${nth}`.padEnd(250, "x"));
    const clients = await Promise.all(
      ids.map((clientId) => connectAsync(`mqtt://127.0.0.1:${mqtt}`, { clientId })),
    );
    await Promise.all(clients.map((client) => client.endAsync()));
  }
  expect(await status("/healthz")).toBe(200);
  return { child, url: `http://127.0.0.1:${http}` };
}

it.each([[[]], [["--workers", "1"]]])(
  "with an unread pipe and %j, a node reports that and stops on SIGTERM",
  async (args) => {
    const fifo = join(emptyFolder(), "log");
    execFileSync("mkfifo", [fifo]);
    const descriptor = openSync(fifo, constants.O_RDWR);
    onTestFinished(() => closeSync(descriptor));
    const { child, url } = await serveAndLog(descriptor, ...args);
    const problems = async () =>
      ((await (await fetch(`${url}/overview`)).json()) as { problems: unknown }).problems;
    await expect
      .poll(problems, { timeout: 60_000 })
      .toContainEqual(expect.objectContaining({ kind: "log_unread" }));
    child.kill("SIGTERM");
    expect(await once(child, "exit")).toEqual([0, null]);
  },
);

it("a reader that returns to a socket gets whole lines, up to the last one", async () => {
  const { child } = await serveAndLog("pipe", "--workers", "1");
  child.kill("SIGTERM");
  const lines = (await text(child.stdout!)).trimEnd().split("\n");
  expect(lines.length).toBeGreaterThan(500);
  expect(lines.map((line) => JSON.parse(line).msg).at(-1)).toBe("stopped");
});
