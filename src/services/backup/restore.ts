/**
 * Restores a backup into a new data directory. The result contains the state but no node id or log, so the
 * first startup bootstraps a cluster from the usual flags. The data is written to a staging directory and
 * moved into place with a single rename.
 */
import { join } from "node:path";
import { EMPTY_CONF_STATE } from "../../../cluster/base/types.ts";
import { assertNotWindows, lockDirectory } from "../../../cluster/log/directory-lock.ts";
import { FileSnapshotStore } from "../../../cluster/log/file-snapshot-store.ts";
import { nodeDisk } from "../../../common/node-disk.ts";
import { FatalError } from "../../base/errors.ts";
import { GROUP, NAMES } from "../../replica/directory/data-directory.ts";
import { fileSystemWarnings } from "../../store/file-system.ts";
import type { BackupHeader, BackupReader } from "./backup-file.ts";
import { beginNewCluster, type Contents, contentsOf, withReplica, writeMark } from "./offline-replica.ts";

/**
 * Restores a backup into the data directory `root`. `header` must already have been read from `reader`.
 * Throws `directory_not_empty`, `directory_locked`, `backup_damaged`, or any error from the stores.
 */
export async function restoreInto(
  root: string,
  reader: BackupReader,
  header: BackupHeader,
): Promise<Contents> {
  assertNotWindows();
  await nodeDisk.makeDirectory(root);
  const lock = await lockDirectory(root);
  const stagingDir = join(root, NAMES.restoring);
  const groupDir = join(stagingDir, String(GROUP));
  try {
    const names = await nodeDisk.list(root);
    if (names.includes(NAMES.identity) || names.includes(NAMES.groups)) {
      throw new FatalError(
        "directory_not_empty",
        `${root} holds a node's data, which is never overwritten: move it away, or choose another --data-dir`,
      );
    }
    // Check the file system first. This call throws if the stores cannot work on it.
    await fileSystemWarnings(root);
    await nodeDisk.makeDirectory(stagingDir);
    await nodeDisk.removeTree(groupDir);
    const contents = await extractBackup(groupDir, reader, header).catch(async (error: unknown) => {
      // The restore failed. Delete the partial data, but keep the empty staging directory: a node refuses to
      // start while that exists. A script that ignores the failure then cannot start an empty node by
      // accident.
      await nodeDisk.removeTree(groupDir);
      throw error;
    });
    await nodeDisk.rename(stagingDir, join(root, NAMES.groups));
    await nodeDisk.syncDirectory(root);
    return contents;
  } finally {
    await lock.release();
  }
}

async function extractBackup(
  groupDir: string,
  reader: BackupReader,
  { index }: BackupHeader,
): Promise<Contents> {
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
    // Save the backup's id and a hash of the restored state, from which each node derives the new cluster's
    // id. Different releases might restore the same backup to different states. Such nodes then get different
    // cluster ids, and cannot form an inconsistent cluster.
    await writeMark(join(groupDir, NAMES.restored), `${reader.id}-${replica.machine.stateHash()}`);
    return contentsOf(replica.machine);
  });
}
