/** Tests starting, restarting and stopping worker processes, with a small script in place of the worker program. */

import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { pathToFileURL } from "node:url";
import { expect, it, onTestFinished, vi } from "vitest";
import { createLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { Workers } from "../../../src/node/workers/workers.ts";
import { eventually } from "../../support/eventually.ts";

/** `onStart` is the code that the script runs on the node's "start" message. It ignores all other messages. */
function workersThat(onStart: string, obstacle: string | null = null) {
  const folder = mkdtempSync(join(tmpdir(), "jangada-script-"));
  const script = pathToFileURL(join(folder, "worker.cjs"));
  writeFileSync(
    script,
    `process.on("message", ({ kind }) => kind === "start" && ${onStart}); process.send({ kind: "loaded" });`,
  );
  const lines: Record<string, unknown>[] = [];
  const logger = createLogger("info", { write: (line) => void lines.push(JSON.parse(line)) });
  const config = { ...defaultConfig(), workers: 1 };
  const workers = new Workers({
    config,
    logger,
    tls: null,
    localSecret: "",
    clusterSecret: null,
    hasLoginService: false,
    script,
  });
  onTestFinished(() => workers.stop().finally(() => rmSync(folder, { recursive: true })));
  workers.fork();
  const end = vi.fn();
  const node = { accept: vi.fn(), isFed: () => true, end, obstacle: () => obstacle, stopTimeoutMs: 10 };
  return { workers, lines, end, started: workers.start(node) };
}

it("if a worker exits before serving, startup fails with the worker's reason", async () => {
  const { started } = workersThat(
    'process.send({ kind: "failed", reason: "no room" }, () => process.exit(1))',
  );
  await expect(started).rejects.toMatchObject({
    code: "worker_failed",
    message: expect.stringContaining("no room"),
  });
});

it("startup does not wait for workers that cannot be admitted, and their restarts back off", async () => {
  const { started, lines, end } = workersThat("process.exit(3)", "the disk is full");
  await started;
  expect(lines).toMatchObject([{ level: 40, reason: "the disk is full" }]);
  await eventually(() => expect(lines.slice(1, 4).map(({ pauseMs }) => pauseMs)).toEqual([0, 250, 500]));
  expect(lines[1]).toMatchObject({ worker: 1, reason: "it exited with code 3" });
  expect(new Set(end.mock.calls.flat()).size).toBe(end.mock.calls.length);
  expect(end.mock.calls.length).toBe(lines.length - 1);
});

it("a worker that does not stop in time is killed", async () => {
  const { workers, started, lines, end } = workersThat('process.send({ kind: "serving" })');
  await started;
  await workers.stop();
  expect(lines).toMatchObject([{ msg: "a worker did not stop in time, and is killed" }]);
  expect(end).toHaveBeenCalledExactlyOnceWith(expect.stringMatching(/^worker-1-1-/));
});
