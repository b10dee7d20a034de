/** Keeps a running backup from taking a node's disk to the point at which the node rejects writes. */
import { diskBounds } from "../../base/limits/limits.ts";
import type { DiskSpace } from "../../store/file-system.ts";

/**
 * Returns the free bytes at which a backup has to stop, given the node's disk as it was when the backup began.
 *
 * That is the level at which the node begins to save space, which is well before it rejects writes. A disk that
 * is already near or below that level must still allow a backup, because an operator wants one before deleting
 * topics. The backup may then use half of the space above the next threshold at which the node rejects more.
 */
export function backupFloor({ freeBytes, totalBytes }: DiskSpace): number {
  const { tight, full, shared, pause, last } = diskBounds(totalBytes);
  const threshold = [full + shared, full, pause, last].find((bytes) => bytes <= freeBytes) ?? last;
  return Math.min(tight, Math.ceil((freeBytes + threshold) / 2));
}
