/**
 * When a snapshot is worth replacing for the room that it takes. It shares its files with the message store: what retention removes there
 * stays on the disk until there is a snapshot without it.
 */
import type { SnapshotFile } from "../../cluster/log/snapshot-store.js";
import { limits } from "../limits.js";
import { STATE_FILE } from "./state-file.js";

/** A new snapshot must free this fraction of the old one, or snapshots would be taken too often. */
const SHARE_MIN = 1 / 4;

/**
 * Whether a snapshot is worth replacing to free space: its hard links keep segments on disk that retention has removed.
 * A new one must free more than a segment and `SHARE_MIN`; on a full disk (`leftBytes` is not `null`), more than the
 * state file that it writes, which must fit. `kept` names the files that the message store still has.
 */
export function isOutgrown(
  files: readonly Pick<SnapshotFile, "name" | "bytes">[],
  kept: ReadonlySet<string>,
  leftBytes: number | null,
): boolean {
  let [bytes, stateBytes, freedBytes] = [0, 0, 0];
  for (const file of files) {
    bytes += file.bytes;
    if (file.name === STATE_FILE) stateBytes += file.bytes;
    else if (!kept.has(file.name)) freedBytes += file.bytes;
  }
  // The log and the checkpoints need the other half.
  if (leftBytes !== null) return freedBytes > stateBytes && stateBytes < leftBytes / 2;
  return freedBytes > Math.max(limits.messageSegmentBytes, bytes * SHARE_MIN);
}
