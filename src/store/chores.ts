/**
 * The interface for long-running maintenance tasks on the message store's files.
 *
 * A task takes plain values and file names, and produces temporary files or a result. It can therefore run in
 * another thread (chores-thread.ts) and be retried. Only the store makes decisions and renames files into
 * place.
 */

import type { Pace } from "../../common/disk.js";
import { checkStoreFile } from "./messages/file-check.js";
import { indexSegment } from "./messages/index-file.js";
import { unpackRange } from "./messages/packed-scan.js";
import type { StorePorts } from "./messages/segment-catalog.js";
import { scanBlocks } from "./messages/series-scan.js";
import { isSoundSegment } from "./repair/segment-check.js";
import { copyRun } from "./retention/copy-run.js";

const JOBS = {
  index: indexSegment,
  copy: copyRun,
  check: checkStoreFile,
  scrub: isSoundSegment,
  unpack: unpackRange,
  scan: scanBlocks,
};

export type ChoreKind = keyof typeof JOBS;
export type Job<Kind extends ChoreKind> = Parameters<(typeof JOBS)[Kind]>[1];
export type Result<Kind extends ChoreKind> = Awaited<ReturnType<(typeof JOBS)[Kind]>>;

/**
 * Runs a maintenance task and returns its result. If `pace` is given, the task awaits it between steps, and
 * aborts if it rejects.
 */
export type Chores = <Kind extends ChoreKind>(
  kind: Kind,
  job: Job<Kind>,
  pace?: Pace,
) => Promise<Result<Kind>>;

/** Returns a runner that executes maintenance tasks in the caller's thread. */
export function choresInLine(ports: StorePorts): Chores {
  const jobs: {
    [Kind in ChoreKind]: (ports: StorePorts, job: Job<Kind>, pace: Pace) => Promise<Result<Kind>>;
  } = JOBS;
  return (kind, job, pace = async () => undefined) => jobs[kind](ports, job, pace);
}
