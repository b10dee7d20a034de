/**
 * Inspects the file system of a data directory: its free space, and its support for the features that a node
 * uses.
 */
import { execFile } from "node:child_process";
import { link, mkdtemp, open, rm, statfs } from "node:fs/promises";
import Module from "node:module";
import { join } from "node:path";
import { promisify } from "node:util";
import { isUnsupported, LOCAL_DISK_REMEDY, trySyncDirectory } from "../../common/node-disk.ts";
import { FatalError } from "../base/errors.ts";

const run = promisify(execFile);

/** The free and total space of a disk. */
export interface DiskSpace {
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** A failed write is attributed to a full disk if fewer than this many bytes are free. */
const FREE_BYTES_MIN = 1024 * 1024;

/**
 * Returns the free and total space of the disk that contains `path`, or `null` if the system does not report
 * it.
 */
export async function diskSpace(path: string): Promise<DiskSpace | null> {
  const stats = await statfs(path).catch(() => null);
  // A FUSE file system without statfs reports zeros.
  if (stats === null || stats.blocks === 0) return null;
  // Linux counts blocks in `frsize`. Its `bsize` is the preferred transfer size, which is 256 times larger on a bind
  // mount from a Mac.
  const unit = process.platform === "linux" ? stats.frsize : stats.bsize;
  return { freeBytes: stats.bavail * unit, totalBytes: stats.blocks * unit };
}

/** Returns whether the disk has so little free space that this explains a failed write. */
export async function isFull(path: string): Promise<boolean> {
  const space = await diskSpace(path);
  return space !== null && space.freeBytes < FREE_BYTES_MIN;
}

/** The `statfs` type numbers of the Linux file systems that are known to support everything a node uses. */
export const LOCAL_FILE_SYSTEMS = {
  ext: 0xef53,
  xfs: 0x5846_5342,
  btrfs: 0x9123_683e,
  zfs: 0x2fc1_2fc1,
  tmpfs: 0x0102_1994,
  overlay: 0x794c_7630,
};

/**
 * Tests the file system's features in a temporary directory, and returns a warning for each optional feature
 * that is missing. Throws `FatalError` `directory_unusable` if a required feature is missing, or `disk_full`.
 * System errors are passed on unchanged.
 */
export async function fileSystemWarnings(directory: string): Promise<readonly string[]> {
  const type = (await statfs(directory).catch(() => null))?.type ?? 0;
  if (process.platform === "linux" && Object.values(LOCAL_FILE_SYSTEMS).includes(type)) return [];
  const lacks = (feature: string): FatalError =>
    new FatalError("directory_unusable", `the file system of ${directory} ${feature}: ${LOCAL_DISK_REMEDY}`);
  const scratch = await mkdtemp(join(directory, ".probe-"));
  try {
    const file = join(scratch, "file");
    if (!(await syncsFile(file))) throw lacks("cannot sync files, so no write would be durable");
    if (!(await opensLmdb(scratch))) {
      if (await isFull(directory))
        throw new FatalError("disk_full", `the disk of ${directory} is full: free some space and restart`);
      throw lacks("cannot hold the state store, which needs shared memory maps (mmap) and file locks");
    }
    const warnings: string[] = [];
    if (!(await trySyncDirectory(scratch)))
      warnings.push("cannot sync directories: a power cut may lose new files with acknowledged messages");
    await link(file, join(scratch, "link")).catch(() =>
      warnings.push("has no hard links: each snapshot copies all messages, which takes time and disk space"),
    );
    return warnings.map((warning) => `the file system ${warning}; a local disk avoids this`);
  } finally {
    await rm(scratch, { recursive: true, force: true, maxRetries: 3 });
  }
}

async function syncsFile(path: string): Promise<boolean> {
  const file = await open(path, "w");
  try {
    await file.sync();
    return true;
  } catch (error) {
    if (isUnsupported(error)) return false;
    throw error;
  } finally {
    await file.close();
  }
}

/** A script that tests LMDB by writing a value to its file and reading it back through the memory map. */
const LMDB_PROBE = `
  const store = require(process.argv[1]).open({ path: process.argv[2], noSubdir: false, overlappingSync: false });
  store.putSync("key", 1);
  process.exit(store.get("key") === 1 ? 0 : 1);`;

/**
 * Returns whether LMDB works in the directory. The test runs in a child process, because lmdb-js 3.5 crashes
 * with SIGSEGV when it cannot map or lock its files.
 */
async function opensLmdb(directory: string): Promise<boolean> {
  const lmdb = Module.createRequire(import.meta.url).resolve("lmdb");
  return run(process.execPath, ["-e", LMDB_PROBE, lmdb, directory]).then(
    () => true,
    // Pass the test if the child process could not be spawned, since that is not a fault of the file system.
    (error: NodeJS.ErrnoException) => error.syscall !== undefined,
  );
}
