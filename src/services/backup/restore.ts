/**
 * Fills a new data directory from a backup. The result has a state, but neither a node id nor a log: its first start founds
 * a cluster by the usual flags. It is built aside and appears by one rename.
 */
import { join } from "node:path";
import { EMPTY_CONF_STATE } from "../../../cluster/base/types.js";
import { lockDirectory } from "../../../cluster/log/directory-lock.js";
import { FileSnapshotStore } from "../../../cluster/log/file-snapshot-store.js";
import { nodeDisk } from "../../../common/node-disk.js";
import { FatalError } from "../../base/errors.js";
import { GROUP, NAMES } from "../../replica/data-directory.js";
import { fileSystemWarnings } from "../../store/file-system.js";
import type { BackupHeader, BackupReader } from "./backup-file.js";
import { beginNewCluster, type Contents, contentsOf, withReplica, writeMark } from "./offline-replica.js";

/** `reader` has read `header`. Throws `directory_not_empty`, `directory_locked`, `backup_damaged` and the errors of the stores. */
export async function restoreInto(
  root: string,
  reader: BackupReader,
  header: BackupHeader,
): Promise<Contents> {
  await nodeDisk.makeDirectory(root);
  const lock = await lockDirectory(root);
  const aside = join(root, NAMES.restoring);
  const groupDir = join(aside, String(GROUP));
  try {
    const names = await nodeDisk.list(root);
    if (names.includes(NAMES.identity) || names.includes(NAMES.groups)) {
      throw new FatalError(
        "directory_not_empty",
        `${root} holds a node's data, which is never overwritten: move it away, or choose another --data-dir`,
      );
    }
    // Throws for a file system on which the stores cannot work.
    await fileSystemWarnings(root);
    await nodeDisk.makeDirectory(aside);
    await nodeDisk.removeTree(groupDir);
    const contents = await unpack(groupDir, reader, header).catch(async (error: unknown) => {
      // The empty directory aside stays, so that a script cannot go on to start a node without the data.
      await nodeDisk.removeTree(groupDir);
      throw error;
    });
    await nodeDisk.rename(aside, join(root, NAMES.groups));
    await nodeDisk.syncDirectory(root);
    return contents;
  } finally {
    await lock.release();
  }
}

async function unpack(groupDir: string, reader: BackupReader, { index }: BackupHeader): Promise<Contents> {
  await nodeDisk.makeDirectory(groupDir);
  const dir = join(groupDir, NAMES.snapshots);
  const snapshots = new FileSnapshotStore({ dir, group: GROUP });
  await snapshots.open();
  const meta = { index, term: 1, confState: EMPTY_CONF_STATE };
  const snapshot = await snapshots.create(meta, (sink) =>
    reader.files((name, bytes) => sink.write(name, bytes)),
  );
  return await withReplica(groupDir, async (replica) => {
    await replica.restore(snapshot);
    await nodeDisk.removeTree(dir);
    await beginNewCluster(replica, meta.term);
    // With the state's hash, because two releases might make different states of one backup.
    await writeMark(join(groupDir, NAMES.restored), `${reader.id}-${replica.machine.stateHash()}`);
    return contentsOf(replica.machine);
  });
}
