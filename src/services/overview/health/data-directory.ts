/** Reports a member whose data directory has been deleted, or whose file system is running out of inodes. */
import { access, statfs } from "node:fs/promises";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { OverviewProblem } from "../base/report.ts";
import { cached } from "../base/throttled.ts";
import { forScrapes } from "../statistics/lags.ts";
import { HIGH, problem, whole } from "./problems.ts";

const KEEP_MS = 1_000;

export interface DirectoryCondition {
  /** Whether the directory's files are gone. The node does not notice that while it only uses its open files. */
  readonly isDeleted: boolean;
  /** The file system's inodes. Both are 0 if it has no fixed number. */
  readonly freeInodes: number;
  readonly totalInodes: number;
}

const UNKNOWN: DirectoryCondition = { isDeleted: false, freeInodes: 0, totalInodes: 0 };

/**
 * Returns a function that examines a data directory, given a file that it always has. It returns the previous result
 * if that is slow, as on a hung disk.
 */
export function watchDirectory(clock: Clock, file: string): () => Promise<DirectoryCondition> {
  const examine = async (): Promise<DirectoryCondition> => {
    const isDeleted = await access(file).then(
      () => false,
      ({ code }: NodeJS.ErrnoException) => code === "ENOENT",
    );
    const stats = await statfs(file).catch(() => null);
    return { isDeleted, freeInodes: stats?.ffree ?? 0, totalInodes: stats?.files ?? 0 };
  };
  return forScrapes(clock, UNKNOWN, cached(clock, KEEP_MS, examine));
}

export function* directoryProblems(
  node: string,
  { isDeleted, freeInodes, totalInodes }: DirectoryCondition,
): Iterable<OverviewProblem> {
  if (isDeleted)
    yield problem("data_directory_lost", true, {
      node,
      cause: `The data directory of node ${node} was deleted or moved while the node is running, so what it stores would be lost at a restart.`,
      remedy:
        "If it was moved, move it back. Otherwise replace the member. For a single node, first try `jangada backup` while it still runs.",
    });
  if (totalInodes - freeInodes <= HIGH * totalInodes) return;
  const isFull = freeInodes === 0;
  yield problem(isFull ? "inodes_exhausted" : "disk_low", isFull, {
    node,
    subject: "inodes",
    cause: `The file system of node ${node} has ${whole(freeInodes)} of ${whole(totalInodes)} inodes left, and each new file needs one.`,
    remedy:
      "Delete other programs' small files there (`du --inodes` finds them), or move the data directory.",
  });
}
