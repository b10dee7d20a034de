/** Reads a stream with Python's httpx-sse, which the test installs into a temporary virtual environment. */
import { execFile, spawn } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { expect, it, onTestFinished } from "vitest";
import { startHttpHost } from "../../support/http-host.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const READER = `
import json, sys, httpx, httpx_sse
with httpx.Client(timeout=None, trust_env=False) as client, httpx_sse.connect_sse(client, "GET", sys.argv[1]) as source:
    for event in source.iter_sse():
        print(json.dumps([event.data, event.id]), flush=True)
`;

it("httpx-sse yields exactly one event for each publish, and none for heartbeats", async () => {
  const folder = await mkdtemp(join(tmpdir(), "jangada-httpx-"));
  onTestFinished(() => rm(folder, { recursive: true }));
  await promisify(execFile)("python3", ["-m", "venv", folder]);
  await promisify(execFile)(join(folder, "bin/pip"), ["install", "-q", "httpx==0.29.0", "httpx-sse==0.4.3"]);
  const clock = new ManualClock();
  const host = await startHttpHost({ clock });
  const python = spawn(join(folder, "bin/python"), ["-c", READER, `${host.url}/topics/a/stream`], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  onTestFinished(async () => {
    python.kill();
    const closed = host.close();
    clock.advance(5_000);
    await closed;
  });
  const events: unknown[] = [];
  createInterface(python.stdout).on("line", (line) => events.push(JSON.parse(line)));
  await expect.poll(() => host.httpServer.clientCount, { timeout: 90_000 }).toBe(1);
  const published: unknown[] = [];
  for (const body of ['{"n":1}', "two\nlines", "", "a\u2028b\u0085c"]) {
    clock.advance(15_000);
    const answer = await fetch(`${host.url}/topics/a/messages`, { method: "POST", body });
    published.push([body, ((await answer.json()) as { id: string }).id]);
  }
  await expect.poll(() => events.at(-1), { timeout: 90_000 }).toEqual(published.at(-1));
  expect(events).toEqual(published);
});
