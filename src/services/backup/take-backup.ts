/** Streams a running node's state as a backup. The state is pinned as for a snapshot, but needs no room on the node's disk. */
import { readFully } from "../../../common/disk.js";
import { nodeDisk } from "../../../common/node-disk.js";
import { JangadaError } from "../../base/errors.js";
import { systemClock } from "../../base/runtime/clock.js";
import { version } from "../../base/runtime/package.js";
import type { Replica } from "../../replica/replica.js";
import { corrupt } from "../../store/messages/segment-format.js";
import {
  BACKUP_VERSION,
  type BackupHeader,
  BackupWriter,
  PAYLOAD_BYTES_MAX,
  type WriteBytes,
} from "./backup-file.js";

/** The backup holds all that is applied at the call, and nothing that is applied after the first `send`. */
export async function takeBackup(
  replica: Pick<Replica, "needsSnapshot" | "machine" | "pin">,
  facts: Pick<BackupHeader, "nodeId" | "eventId">,
  send: WriteBytes,
): Promise<void> {
  const { machine } = replica;
  const takenAt = new Date(systemClock.nowMs()).toISOString();
  // Installing a peer's snapshot puts other files under the pinned names, and a full member may shed them first.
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
          // No part counts as known, so the store checks the whole file.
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
      if ((await readFully(file, chunk, at)) < chunk.length) throw corrupt(path, "the file is too short");
      await write(chunk);
    }
  } finally {
    await file.close();
  }
}
