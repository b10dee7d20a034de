/** The program of the chores' thread. Its jobs take turns, so that a short one does not wait for the packing of a file. */

import { getPriority, setPriority } from "node:os";
import { parentPort } from "node:worker_threads";
import { asError, FatalError } from "../../common/errors.js";
import { nodeDisk } from "../../common/node-disk.js";
import { systemScheduler } from "../../common/scheduler.js";
import { systemClock } from "../base/runtime/clock.js";
import { containerBytes } from "../base/runtime/given-memory.js";
import { guardMemory } from "../base/runtime/memory-guard.js";
import { type ChoreKind, choresInLine, type Job } from "./chores.js";

export type Order =
  | { readonly id: number; readonly kind: ChoreKind; readonly job: Job<ChoreKind> }
  | { readonly id: number; readonly goesOn: boolean };

/** A thread's message would drop the `code` of an error, and its class. */
export interface Failure {
  readonly message: string;
  readonly isFatal: boolean;
  readonly code?: string;
}

export type Report =
  | { readonly id: number; readonly stepBytes: number }
  | { readonly id: number; readonly result: unknown }
  | { readonly id: number; readonly failure: Failure };

/** A job asks whether it may go on after so many bytes: a few milliseconds of work. */
const STEP_BYTES = 512 * 1024;
/** On a core that is never idle, this leaves the chores a quarter of it: retention waits for them. */
const NICENESS = 5;

const run = choresInLine({ disk: nodeDisk, scheduler: systemScheduler });
const paused = new Map<number, (goesOn: boolean) => void>();
const tell = (report: Report): void => parentPort?.postMessage(report);

async function work(id: number, kind: ChoreKind, job: Job<ChoreKind>): Promise<void> {
  let stepBytes = 0;
  const endStep = async (): Promise<void> => {
    tell({ id, stepBytes });
    stepBytes = 0;
    if (!(await new Promise((resolve) => paused.set(id, resolve)))) throw new Error("the job was given up");
  };
  try {
    const result = await run(kind, job, async (bytes) => {
      stepBytes += bytes;
      if (stepBytes >= STEP_BYTES) await endStep();
    });
    await endStep();
    // The arrays of a result are moved, not copied.
    const arrays = Object.values(result ?? {}).filter((value) => ArrayBuffer.isView(value));
    parentPort?.postMessage(
      { id, result } satisfies Report,
      arrays.map(({ buffer }) => buffer as ArrayBuffer),
    );
  } catch (thrown) {
    const error = asError(thrown);
    tell({ id, failure: { ...error, message: error.message, isFatal: error instanceof FatalError } });
  } finally {
    paused.delete(id);
  }
}

try {
  // Only Linux has a priority for each thread. Elsewhere this would lower that of the whole node.
  if (process.platform === "linux") setPriority(Math.min(19, getPriority() + NICENESS));
} catch {
  // A sandbox may forbid the call, and the jobs do not depend on it.
}
guardMemory(systemClock, containerBytes());
parentPort?.on("message", (order: Order) => {
  if ("job" in order) void work(order.id, order.kind, order.job);
  else paused.get(order.id)?.(order.goesOn);
});
