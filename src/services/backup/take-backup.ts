/**
 * Streams a backup of a running node. Like a Raft snapshot, the backup holds the state and messages as of one
 * log entry. It is not written to the node's disk, so it needs no free space there.
 */
import { readFully } from "../../../common/disk.ts";
import { nodeDisk } from "../../../common/node-disk.ts";
import { JangadaError } from "../../base/errors.ts";
import { systemClock } from "../../base/runtime/clock.ts";
import { version } from "../../base/runtime/package.ts";
import type { Replica } from "../../replica/applying/replica.ts";
import { storeCorrupt } from "../../store/messages/format/segment-format.ts";
import {
  BACKUP_VERSION,
  type BackupHeader,
  BackupWriter,
  PAYLOAD_BYTES_MAX,
  type WriteBytes,
} from "./backup-file.ts";

/**
 * Writes a backup of the replica to `send`. The backup includes every entry applied before this call, and no
 * entry applied after the first call to `send`.
 */
export async function takeBackup(
  replica: Pick<Replica, "needsSnapshot" | "machine" | "pin">,
  facts: Pick<BackupHeader, "nodeId" | "eventId" | "directoryTag">,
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
      streamTag: machine.streamTag,
      ...facts,
    });
    await pinned
      .write({
        write: (name, bytes) => writer.write(name, bytes),
        async link(name, path, bytes) {
          await copy(path, bytes, (chunk) => writer.write(name, chunk));
          // This callback returns how many bytes of the message file need no check for corruption. Return 0,
          // so that a backup checks the whole file.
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
  await using file = await nodeDisk.open(path, "read");
  for (let at = 0; at < bytes; at += buffer.length) {
    const chunk = buffer.subarray(0, bytes - at);
    if ((await readFully(file, chunk, at)) < chunk.length) throw storeCorrupt(path, "the file is too short");
    await write(chunk);
  }
}
