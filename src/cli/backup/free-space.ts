/** Stops a backup before it fills a disk, or takes the space that a node needs. */

import { stat } from "node:fs/promises";
import { formatBytes } from "../../../common/format.ts";
import { diskBounds } from "../../base/limits/limits.ts";
import { backupFloor } from "../../services/backup/free-space.ts";
import { type DiskSpace, diskSpace } from "../../store/file-system.ts";
import { ClientFailure } from "../base/failure.ts";

/** How far two measurements of one disk's free space may differ, as a fraction of its size. */
const SAME_DISK_TOLERANCE = 1 / 100;

/** Rejects with `disk_full` if a backup may not grow by `bytes`. Call it before each write. */
export type SpaceCheck = (bytes: number) => Promise<void>;

/** The disk to which a backup is written, as it was before the backup began. */
export interface Destination extends DiskSpace {
  readonly directory: string;
  /** Whether a member has its data on this disk too. */
  readonly isShared: boolean;
}

/**
 * Measures the disk of `directory`. Resolves with `null` if the system does not report its size. `dataDir` is
 * the data directory of a node on this machine, and need not exist.
 *
 * A pod cannot see a member's volume, and subvolumes of one file system have different device numbers. So a disk
 * also counts as shared if it has the size and the free space of one of `memberDisks`.
 */
export async function destinationOf(
  directory: string,
  dataDir: string,
  memberDisks: readonly DiskSpace[] = [],
): Promise<Destination | null> {
  const space = await diskSpace(directory);
  if (space === null) return null;
  const { freeBytes, totalBytes } = space;
  const looksAlike = (disk: DiskSpace): boolean =>
    disk.totalBytes === totalBytes &&
    Math.abs(disk.freeBytes - freeBytes) <= SAME_DISK_TOLERANCE * totalBytes;
  const isShared = memberDisks.some(looksAlike) || (await isOnSameDevice(directory, dataDir));
  return { directory, freeBytes, totalBytes, isShared };
}

async function isOnSameDevice(one: string, other: string): Promise<boolean> {
  return await Promise.all([stat(one), stat(other)]).then(
    ([first, second]) => first.dev === second.dev,
    () => false,
  );
}

/** Returns how many bytes must remain free once a backup of `backupBytes` has been written. */
export type Reserve = (destination: Destination, backupBytes: number) => number;

/**
 * The reserve for a directory of backups. It is at least the level at which a node begins to save space, on any
 * disk, because a node may use that disk unnoticed. On a member's disk, it is also the level at which history
 * stops growing: a tenth of the disk, or the size of the history if that is less.
 */
export const directoryReserve: Reserve = ({ totalBytes, isShared }, backupBytes) =>
  Math.max(diskBounds(totalBytes).tight, isShared ? Math.min(totalBytes / 10, backupBytes) : 0);

/** The reserve for a single file, which only must not make a node reject writes. */
export const fileReserve: Reserve = (destination) => (destination.isShared ? backupFloor(destination) : 0);

/**
 * Creates the check for a backup that is being written. It is needed even if the estimated size fits, because
 * the node and other programs keep writing.
 */
export function spaceCheck(destination: Destination | null, reserve: Reserve): SpaceCheck {
  let backupBytes = 0;
  return async (bytes) => {
    if (destination === null) return;
    backupBytes += bytes;
    const space = await diskSpace(destination.directory);
    const reservedBytes = reserve(destination, backupBytes);
    if (space !== null && space.freeBytes - bytes < reservedBytes)
      throw doesNotFit(destination, backupBytes, reservedBytes);
  };
}

export function doesNotFit(destination: Destination, bytes: number, reservedBytes: number): ClientFailure {
  const { directory, freeBytes, isShared } = destination;
  const reserve = `, of which ${formatBytes(reservedBytes)} must stay free${isShared ? " for the node" : ""}`;
  return new ClientFailure(
    "disk_full",
    `the backup needs at least ${formatBytes(bytes)}, but ${directory} has ${formatBytes(freeBytes)} free` +
      `${reservedBytes > 0 ? reserve : ""}: free some space, or use another disk`,
  );
}
