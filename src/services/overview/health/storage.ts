/** Reports an overdue backup, and backlogs that threaten to fill a disk. */
import { escaped, formatBytes, formatSpan } from "../../../../common/format.ts";
import type { OverviewProblem } from "../base/report.ts";
import { type DiskUse, HOUR_MS, problem } from "./problems.ts";

/** This suits daily backups, and gives each two hours to finish. */
const BACKUP_AGE_MS_MAX = 26 * HOUR_MS;

/** A cluster that has never had a backup is not reported, because it may be a trial or need none. */
export function* backupProblems(lastBackupAtMs: number | null, dateMs: number): Iterable<OverviewProblem> {
  if (lastBackupAtMs === null || dateMs - lastBackupAtMs <= BACKUP_AGE_MS_MAX) return;
  yield problem("backup_overdue", false, {
    cause: `The last good backup was completed ${formatSpan(dateMs - lastBackupAtMs)} ago.`,
    remedy: "Read the log of the scheduled backup, or schedule `jangada backup` to run every day.",
  });
}

export function backupFailureProblem(cause: string, ageMs: number): OverviewProblem {
  return problem("backup_failed", false, {
    cause: `The last backup failed ${formatSpan(Math.max(1_000, ageMs))} ago: ${escaped(cause)}.`,
    remedy: "Correct the cause, and run `jangada backup` again.",
  });
}

export function* backlogProblems(
  node: string,
  backlogBytes: number,
  disk: DiskUse | undefined,
): Iterable<OverviewProblem> {
  if (disk === undefined || backlogBytes <= disk.freeBytes) return;
  yield problem("backlogs_hold_disk", false, {
    node,
    cause: `Sessions and consumers that are behind hold ${formatBytes(backlogBytes)} on node ${node}, more than the ${formatBytes(disk.freeBytes)} that are free.`,
    remedy:
      "Remove unused sessions (`jangada sessions ls --sort lag`) and consumers (`jangada consumer ls`), or enlarge the disk.",
  });
}
