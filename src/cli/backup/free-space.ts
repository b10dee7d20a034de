/** Stops a backup before it fills a disk that a node needs. */

import { stat } from "node:fs/promises";
import { formatBytes } from "../../../common/format.js";
import { diskBounds } from "../../base/limits/limits.js";
import { diskSpace } from "../../store/file-system.js";
import { ClientFailure } from "../base/failure.js";

const GROWTH_BYTES_MAX = 4 * 2 ** 30;

/** Rejects with `disk_full` if a backup may not grow by `bytes`. Call it before each write. */
export type SpaceCheck = (bytes: number) => Promise<void>;

/** Returns whether both paths exist and are on the same file system. */
export async function isOnSameDisk(one: string, other: string): Promise<boolean> {
  return await Promise.all([stat(one), stat(other)]).then(
    ([first, second]) => first.dev === second.dev,
    () => false,
  );
}

/**
 * Creates a check that keeps a disk's free space above the level at which a node begins to save space, which
 * is well before it rejects writes. With `leavesSpaceToGrow`, a quarter of the disk (at most
 * `GROWTH_BYTES_MAX`) and the backup's size must remain free, so that a series of backups leaves the node
 * space to grow or to receive a snapshot.
 */
export function freeSpaceCheck(directory: string, { leavesSpaceToGrow = false } = {}): SpaceCheck {
  let backupBytes = 0;
  return async (bytes) => {
    backupBytes += bytes;
    const space = await diskSpace(directory);
    if (space === null) return;
    const reservedBytes = leavesSpaceToGrow
      ? Math.min(space.totalBytes / 4, GROWTH_BYTES_MAX) + backupBytes
      : diskBounds(space.totalBytes).tight;
    assertFree(directory, space.freeBytes - bytes, reservedBytes);
  };
}

/**
 * Creates a check for a single backup file, which only must not take the node across a threshold at which it
 * rejects more writes. An operator can thus save a backup that fits before deleting topics from a full disk.
 */
export function thresholdCheck(directory: string, spaceOf: typeof diskSpace = diskSpace): SpaceCheck {
  let reservedBytes: number | undefined;
  return async (bytes) => {
    const space = await spaceOf(directory);
    if (space === null) return;
    const { full, shared, pause, last } = diskBounds(space.totalBytes);
    reservedBytes ??= [full + shared, full, pause].find((threshold) => threshold <= space.freeBytes) ?? last;
    assertFree(directory, space.freeBytes - bytes, reservedBytes);
  };
}

function assertFree(directory: string, freeBytes: number, reservedBytes: number): void {
  if (freeBytes >= reservedBytes) return;
  throw new ClientFailure(
    "disk_full",
    `the backup would leave less than ${formatBytes(reservedBytes)} free in ${directory}, so it was not saved: ` +
      "delete old backups and keep fewer, or use another disk",
  );
}
