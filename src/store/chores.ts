/**
 * Port: the long jobs on a store's files. A job gets plain values and names of files, and gives temporary files or an answer, so
 * it can run in another thread (chores-thread.ts), and can be repeated. The store alone decides, and puts files in their place.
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

/** A job that is given a `pace` waits for it between its steps, and ends with its rejection. */
export type Chores = <Kind extends ChoreKind>(
  kind: Kind,
  job: Job<Kind>,
  pace?: Pace,
) => Promise<Result<Kind>>;

/** Runs the jobs in the caller's thread. */
export function choresInLine(ports: StorePorts): Chores {
  const jobs: {
    [Kind in ChoreKind]: (ports: StorePorts, job: Job<Kind>, pace: Pace) => Promise<Result<Kind>>;
  } = JOBS;
  return (kind, job, pace = async () => undefined) => jobs[kind](ports, job, pace);
}
