/** Decides when to replace the Raft snapshot in order to free disk space. */

import type { SnapshotFile } from "../../../cluster/log/snapshot-store.ts";
import { limits } from "../../base/limits/limits.ts";
import { STATE_FILE } from "./state-file.ts";

/**
 * A Raft snapshot keeps old message files on disk until a new snapshot replaces it. It is normally replaced
 * to free space only if more than this fraction of its bytes would be freed. That keeps snapshots from being
 * taken too often.
 */
const FREED_RATIO_MIN = 1 / 4;
/** A gain that is worthwhile however large the history is, if the new snapshot writes less than that. */
const FREED_BYTES_ENOUGH = 1024 * 1024 * 1024;
/**
 * A Raft snapshot keeps old message files on disk until a new snapshot replaces it. If more than this
 * fraction of its bytes is obsolete, the new snapshot will be small and cheap. It is then worth taking to
 * free just 1/16 of a message file, instead of the usual whole file.
 */
const FREED_RATIO_HIGH = 3 / 4;

/**
 * Returns whether replacing the current Raft snapshot would free enough disk space to be worthwhile. A
 * snapshot holds hard links to message files, which keeps them on disk even after retention has removed them.
 *
 * - `files`: the files of the current snapshot.
 * - `kept`: the names of those that are still in use, and so would not be freed.
 * - `leftBytes`: the free space if the disk is nearly full, and otherwise `null`.
 * - `segmentBytes`: the size of a full message file, which is normally the smallest worthwhile gain.
 * - `stateBytesMax`: an upper bound on the space that the new snapshot needs for the replicated state.
 */
export function isOutgrown(
  files: readonly Pick<SnapshotFile, "name" | "bytes">[],
  kept: ReadonlySet<string>,
  leftBytes: number | null,
  segmentBytes: number = limits.messageSegmentBytes,
  stateBytesMax = Number.POSITIVE_INFINITY,
): boolean {
  let bytes = 0;
  let stateBytes = 0;
  let freedBytes = 0;
  for (const file of files) {
    bytes += file.bytes;
    if (file.name === STATE_FILE) stateBytes += file.bytes;
    else if (!kept.has(file.name)) freedBytes += file.bytes;
  }
  freedBytes += Math.max(0, stateBytes - stateBytesMax);
  stateBytes = Math.min(stateBytes, stateBytesMax);
  // The disk is nearly full. The new snapshot's copy of the state must be smaller than the space gained. It
  // must also leave half of the free space for the Raft log and checkpoints.
  if (leftBytes !== null) return freedBytes > stateBytes && stateBytes < leftBytes / 2;
  if (freedBytes > Math.max(segmentBytes / 16, bytes * FREED_RATIO_HIGH)) return true;
  if (freedBytes > Math.max(segmentBytes, stateBytes, FREED_BYTES_ENOUGH)) return true;
  return freedBytes > Math.max(segmentBytes, bytes * FREED_RATIO_MIN);
}
