/**
 * The interface for long-running maintenance tasks on the message store's files.
 *
 * A task takes plain values and file names, and produces temporary files or a result. It can therefore run in
 * another thread (maintenance-thread.ts) and be retried. Only the store makes decisions and renames files
 * into place.
 */

import type { Pace } from "../../common/disk.ts";
import { decompressRange } from "./messages/reading/compressed-scan.ts";
import { scanBlocks } from "./messages/reading/series-scan.ts";
import { checkStoreFile } from "./messages/recovery/file-check.ts";
import type { StorePorts } from "./messages/segments/segment-catalog.ts";
import { indexSegment } from "./messages/writing/index-file.ts";
import { isIntactMessageSegment } from "./repair/segment-check.ts";
import { copyRun } from "./retention/copy-run.ts";
import { buildSummary } from "./summaries/build.ts";

const TASKS = {
  index: indexSegment,
  copy: copyRun,
  check: checkStoreFile,
  scrub: isIntactMessageSegment,
  unpack: decompressRange,
  scan: scanBlocks,
  summarize: buildSummary,
};

export type MaintenanceTaskKind = keyof typeof TASKS;
export type MaintenanceTask<Kind extends MaintenanceTaskKind> = Parameters<(typeof TASKS)[Kind]>[1];
export type MaintenanceResult<Kind extends MaintenanceTaskKind> = Awaited<ReturnType<(typeof TASKS)[Kind]>>;

/**
 * Runs a maintenance task and returns its result. The task awaits the optional callback `pace` between steps,
 * and aborts if that callback rejects.
 */
export type MaintenanceRunner = <Kind extends MaintenanceTaskKind>(
  kind: Kind,
  job: MaintenanceTask<Kind>,
  pace?: Pace,
) => Promise<MaintenanceResult<Kind>>;

/**
 * Returns a function that runs the message store's background tasks, such as compressing a file, in the
 * calling thread instead of a worker thread.
 */
export function inlineMaintenanceRunner(ports: StorePorts): MaintenanceRunner {
  const jobs: {
    [Kind in MaintenanceTaskKind]: (
      ports: StorePorts,
      job: MaintenanceTask<Kind>,
      pace: Pace,
    ) => Promise<MaintenanceResult<Kind>>;
  } = TASKS;
  return (kind, job, pace = async () => undefined) => jobs[kind](ports, job, pace);
}
