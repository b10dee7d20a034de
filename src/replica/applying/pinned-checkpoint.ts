/** Copies a checkpoint into a snapshot or a backup: first the state, and then the message files. */

import { ClusterError } from "../../../cluster/base/errors.ts";
import type { SnapshotSink } from "../../../cluster/log/snapshot-store.ts";
import type { PinnedState } from "../../../cluster/state-machine.ts";
import { isDamage, systemCode } from "../../../common/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import type { MessageStore } from "../../store/message-store.ts";
import type { SnapshotFiles, StoreFile } from "../../store/snapshot-files.ts";
import type { StateView } from "../../store/state/state-store.ts";
import { stateFileBytes } from "./state-file.ts";

interface Checkpoint {
  /** The index of the last log entry that the checkpoint covers. */
  readonly index: number;
  readonly view: StateView;
  readonly files: readonly StoreFile[];
  /** Lets the message store delete and rewrite `files` again. */
  readonly letGo: () => void;
  /** Writes the records of `view` as the state file. */
  readonly writeState: (sink: SnapshotSink) => Promise<void>;
  /** Called when the copy fails because one of `files` is damaged and has to be repaired. */
  readonly onFileDamaged: (damage: FileDamage) => void;
}

/** A damaged message file, and the error with which its copy failed. */
export interface FileDamage {
  readonly name: string;
  readonly error: unknown;
}

interface Checks {
  readonly messageStore: Pick<SnapshotFiles, "check">;
  readonly onStateDamaged?: () => void;
}

export function pinnedCheckpoint(
  { index, view, files, letGo, writeState, onFileDamaged }: Checkpoint,
  { messageStore, onStateDamaged }: Checks,
): PinnedState {
  return {
    index,
    async write(sink) {
      await writeState(sink).catch((error: unknown) => {
        if (systemCode(error) === "store_corrupt") onStateDamaged?.();
        throw error;
      });
      // The replicated state has been copied, so close its read-only view of the LMDB database now.
      // Copying the message files for a backup may take minutes, and LMDB cannot reuse freed pages while
      // a view is open.
      view.release();
      for (const file of files) {
        await addFile(sink, file, messageStore).catch((error: unknown) => {
          if (systemCode(error) === "not_ready") onFileDamaged({ name: file.name, error });
          throw error;
        });
      }
    },
    release() {
      view.release();
      letGo();
    },
  };
}

/** Adds a message file to a snapshot or a backup, and rejects if the file is damaged. */
async function addFile(
  sink: SnapshotSink,
  { name, path, bytes }: StoreFile,
  messageStore: Checks["messageStore"],
): Promise<void> {
  const from = await sink.link(name, path, bytes).catch(async (error: unknown) => {
    // The message file seems to be missing or truncated. Have the message store check it, so that the store
    // learns of the damage too.
    if (isDamage(error)) await messageStore.check({ name, path, from: 0, bytes });
    throw error;
  });
  // Check the message file for corruption now that it has been added to the snapshot. Checking first would
  // leave a gap: if the file became corrupt just after the check, the snapshot would compute its checksum
  // from the corrupt bytes, and would look valid.
  await messageStore.check({ name, path, from, bytes });
}

/**
 * How much disk space must remain free after a snapshot is written, counted in message segment files. With
 * less than about this much free space, the node treats its disk as full.
 */
const SEGMENTS_LEFT_BY_SNAPSHOT = 3;

interface SpaceOptions {
  readonly messageStore: Pick<MessageStore, "unwrittenBytes">;
  readonly diskLeftBytes?: () => number | null;
  readonly segmentBytes?: number;
}

/**
 * Returns a function to call while writing a snapshot. It throws `disk_full` as soon as it is clear that
 * the finished snapshot would leave too little disk space.
 *
 * Some space must remain for the node's periodic saves of its state (checkpoints), because the node stops
 * if one fails. `unstoredBytes` estimates how much they have yet to write.
 */
export function freeSpaceCheck(
  view: StateView,
  options: SpaceOptions,
  unstoredBytes: () => number,
): (writtenBytes: number) => Promise<void> {
  const { messageStore, diskLeftBytes, segmentBytes = limits.messageSegmentBytes } = options;
  const leftBytes = (): number => diskLeftBytes?.() ?? Number.POSITIVE_INFINITY;
  let fileBytes: number | undefined;
  return async (writtenBytes) => {
    if (leftBytes() === Number.POSITIVE_INFINITY) return;
    fileBytes ??= await stateFileBytes(view);
    const pendingBytes = fileBytes - writtenBytes + unstoredBytes() + (messageStore.unwrittenBytes ?? 0);
    if (leftBytes() - pendingBytes < Math.min(fileBytes, SEGMENTS_LEFT_BY_SNAPSHOT * segmentBytes))
      throw new ClusterError("disk_full", "the disk has no free space for another copy of the state");
  };
}
