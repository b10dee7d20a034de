/**
 * The entry point of the maintenance thread. Tasks are interleaved, so that a short task does not wait for a
 * whole file to be compressed.
 */

import { getPriority, setPriority } from "node:os";
import { parentPort } from "node:worker_threads";
import { asError, FatalError } from "../../common/errors.ts";
import { onMemoryCheck } from "../../common/memory-check.ts";
import { nodeDisk } from "../../common/node-disk.ts";
import { systemScheduler } from "../../common/scheduler.ts";
import { systemClock } from "../base/runtime/clock.ts";
import { processBytes } from "../base/runtime/given-memory.ts";
import { guardMemory } from "../base/runtime/memory-guard.ts";
import { tuneThread } from "../base/runtime/tune-thread.ts";
import { inlineMaintenanceRunner, type MaintenanceTask, type MaintenanceTaskKind } from "./maintenance.ts";

export type MaintenanceRequest =
  | {
      readonly id: number;
      readonly kind: MaintenanceTaskKind;
      readonly job: MaintenanceTask<MaintenanceTaskKind>;
    }
  | { readonly id: number; readonly goesOn: boolean };

/** An error as plain fields. Posting an `Error` between threads would lose its `code` and its class. */
export interface MaintenanceFailure {
  readonly message: string;
  readonly isFatal: boolean;
  readonly code?: string;
}

export type MaintenanceReport =
  | { readonly id: number; readonly stepBytes: number }
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly failure: MaintenanceFailure };

/**
 * The number of bytes that a task processes before it asks the main thread whether to continue. This is a few
 * milliseconds of work.
 */
const STEP_BYTES = 512 * 1024;
/**
 * How much the maintenance thread's Linux nice value is raised, to lower its priority. With 5, it still gets
 * a quarter of a fully loaded core. It must not starve, because old messages are not deleted until its work
 * is done.
 */
const NICENESS = 5;

const run = inlineMaintenanceRunner({ disk: nodeDisk, scheduler: systemScheduler });
const paused = new Map<number, (goesOn: boolean) => void>();
const sendReport = (report: MaintenanceReport): void => parentPort?.postMessage(report);

async function work(
  id: number,
  kind: MaintenanceTaskKind,
  job: MaintenanceTask<MaintenanceTaskKind>,
): Promise<void> {
  let stepBytes = 0;
  const endStep = async (): Promise<void> => {
    sendReport({ id, stepBytes });
    stepBytes = 0;
    if (!(await new Promise((resolve) => paused.set(id, resolve)))) throw new Error("the job was given up");
  };
  try {
    const result = await run(kind, job, async (bytes) => {
      stepBytes += bytes;
      if (stepBytes >= STEP_BYTES) await endStep();
    });
    await endStep();
    // Transfer the result's typed arrays to the main thread instead of copying them.
    const arrays = Object.values(result ?? {}).filter((value) => ArrayBuffer.isView(value));
    parentPort?.postMessage(
      { id, result } satisfies MaintenanceReport,
      arrays.map(({ buffer }) => buffer as ArrayBuffer),
    );
  } catch (thrown) {
    const error = asError(thrown);
    sendReport({ id, failure: { ...error, message: error.message, isFatal: error instanceof FatalError } });
  } finally {
    paused.delete(id);
  }
}

try {
  // Lower the priority only on Linux, where it is per thread. Elsewhere the call would affect the whole
  // process.
  if (process.platform === "linux") setPriority(Math.min(19, getPriority() + NICENESS));
} catch {
  // Ignore the error: a sandbox may forbid changing the priority, and the tasks work without it.
}
tuneThread();
onMemoryCheck(guardMemory(systemClock, processBytes()).check);
parentPort?.on("message", (order: MaintenanceRequest) => {
  if ("job" in order) void work(order.id, order.kind, order.job);
  else paused.get(order.id)?.(order.goesOn);
});
