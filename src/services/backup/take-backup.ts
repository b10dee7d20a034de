/**
 * Streams a backup of a running node. The state is pinned as it is for a snapshot, but the backup needs no
 * free space on the node's disk.
 */
import { readFully } from "../../../common/disk.js";
import { nodeDisk } from "../../../common/node-disk.js";
import { JangadaError } from "../../base/errors.js";
import { systemClock } from "../../base/runtime/clock.js";
import { version } from "../../base/runtime/package.js";
import type { Replica } from "../../replica/replica.js";
import { storeCorrupt } from "../../store/messages/segment-format.js";
import {
  BACKUP_VERSION,
  type BackupHeader,
  BackupWriter,
  PAYLOAD_BYTES_MAX,
  type WriteBytes,
} from "./backup-file.js";

/**
 * Writes a backup of the replica to `send`. The backup includes every entry applied before this call, and no
 * entry applied after the first call to `send`.
 */
export async function takeBackup(
  replica: Pick<Replica, "needsSnapshot" | "machine" | "pin">,
  facts: Pick<BackupHeader, "nodeId" | "eventId">,
  send: WriteBytes,
): Promise<void> {
  const { machine } = replica;
  const takenAt = new Date(systemClock.nowMs()).toISOString();
  // Abort the backup if the message files being copied may have changed. That happens when this node installs
  // a peer's snapshot, which replaces them, or when it deletes them to make room for such a snapshot.
  const assertSameFiles = (): void => {
    if (replica.machine !== machine || replica.needsSnapshot)
      throw new JangadaError(
        "not_ready",
        "this node fell behind and is replacing its messages; ask another one",
      );
  };
  const writer = new BackupWriter(send);
  const pinned = await replica.pin("backup");
  try {
    assertSameFiles();
    await writer.begin({
      version: BACKUP_VERSION,
      index: pinned.index,
      release: version(),
      takenAt,
      ...facts,
    });
    await pinned
      .write({
        write: (name, bytes) => writer.write(name, bytes),
        async link(name, path, bytes) {
          await copy(path, bytes, (chunk) => writer.write(name, chunk));
          // Tell the caller that 0 bytes of the copied file are known to be intact, so that it checks the
          // whole file for corruption.
          return 0;
        },
      })
      .finally(assertSameFiles);
  } finally {
    pinned.release();
  }
  await writer.end();
}

async function copy(path: string, bytes: number, write: WriteBytes): Promise<void> {
  const buffer = Buffer.allocUnsafeSlow(Math.min(bytes, PAYLOAD_BYTES_MAX));
  const file = await nodeDisk.open(path, "read");
  try {
    for (let at = 0; at < bytes; at += buffer.length) {
      const chunk = buffer.subarray(0, bytes - at);
      if ((await readFully(file, chunk, at)) < chunk.length)
        throw storeCorrupt(path, "the file is too short");
      await write(chunk);
    }
  } finally {
    await file.close();
  }
}
