/**
 * Implements `Disk` with node:fs. It uses the callback API instead of `FileHandle`, so that an append takes a
 * single round trip to the thread pool.
 */

import { randomBytes } from "node:crypto";
import fs from "node:fs";
import { dirname, resolve } from "node:path";
import type { Disk, DiskFile, DiskMode } from "./disk.ts";
import { systemCode } from "./errors.ts";
import { checkMemory } from "./memory-check.ts";

/** The permissions of data files. Only the operating system user that runs the node may access them. */
const FILE_MODE = 0o600;
const DIRECTORY_MODE = 0o700;

/** The maximum number of buffers in one `writev` call (IOV_MAX on Linux). */
const PARTS_MAX = 1024;

const { O_CREAT, O_DSYNC, O_EXCL, O_RDONLY, O_RDWR, O_TRUNC } = fs.constants;
const FLAGS: Readonly<Record<DiskMode, number>> = {
  read: O_RDONLY,
  create: O_RDWR | O_CREAT | O_EXCL,
  replace: O_RDWR | O_CREAT | O_TRUNC,
  update: O_RDWR,
  "update-durable": O_RDWR | O_DSYNC,
};

/** Wraps a callback-style call, such as `fs.fdatasync`, in a promise. */
function settle(run: (done: (error: NodeJS.ErrnoException | null) => void) => void): Promise<void> {
  return new Promise((resolveCall, reject) => {
    run((error) => (error === null ? resolveCall() : reject(error)));
  });
}

class NodeFile implements DiskFile {
  readonly #fd: number;

  constructor(fd: number) {
    this.#fd = fd;
  }

  write(parts: readonly Uint8Array[], position: number): Promise<number> {
    return new Promise((resolveCall, reject) => {
      const done = (error: NodeJS.ErrnoException | null, written: number): void => {
        if (error === null) resolveCall(written);
        else reject(error);
      };
      const [only] = parts;
      if (parts.length === 1 && only !== undefined) {
        fs.write(this.#fd, only, 0, only.byteLength, position, done);
      } else {
        fs.writev(this.#fd, parts.slice(0, PARTS_MAX), position, done);
      }
    });
  }

  read(target: Uint8Array, position: number): Promise<number> {
    return new Promise((resolveCall, reject) => {
      fs.read(this.#fd, target, 0, target.byteLength, position, (error, bytes) => {
        // Many reads can end in one turn of the event loop, and each is then decoded and copied.
        checkMemory();
        if (error === null) resolveCall(bytes);
        else reject(error);
      });
    });
  }

  readSync(target: Uint8Array, position: number): number {
    return fs.readSync(this.#fd, target, 0, target.byteLength, position);
  }

  sync(withTimes = false): Promise<void> {
    return settle((done) => (withTimes ? fs.fsync : fs.fdatasync)(this.#fd, done));
  }

  truncate(bytes: number): Promise<void> {
    return settle((done) => fs.ftruncate(this.#fd, bytes, done));
  }

  size(): Promise<number> {
    return new Promise((resolveCall, reject) => {
      fs.fstat(this.#fd, (error, stats) => (error === null ? resolveCall(stats.size) : reject(error)));
    });
  }

  close(): Promise<void> {
    return settle((done) => fs.close(this.#fd, done));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/**
 * A file that syncs after every write, for macOS, where O_DSYNC leaves the data in the drive's cache. There
 * libuv implements `fdatasync` with F_FULLFSYNC, which flushes that cache.
 */
class FlushingFile extends NodeFile {
  override async write(parts: readonly Uint8Array[], position: number): Promise<number> {
    const written = await super.write(parts, position);
    await this.sync();
    return written;
  }
}

function fileOf(fd: number, mode: DiskMode): DiskFile {
  return mode === "update-durable" && process.platform === "darwin" ? new FlushingFile(fd) : new NodeFile(fd);
}

/** The advice shown when the file system lacks a feature that the node needs. */
export const LOCAL_DISK_REMEDY =
  "choose a --data-dir on a local disk (in WSL under ~, not /mnt/c; in a container a named volume)";

/** Returns whether an error means that the file system does not support the operation. */
export function isUnsupported(error: unknown): boolean {
  return ["EINVAL", "ENOTSUP", "EOPNOTSUPP", "ENOSYS"].includes(systemCode(error));
}

/**
 * Syncs a directory, making its entries durable. Returns false if the file system does not support this, as
 * with some shared folders.
 */
export async function trySyncDirectory(path: string): Promise<boolean> {
  const handle = await fs.promises.open(path, O_RDONLY);
  try {
    await handle.sync();
    return true;
  } catch (error) {
    if (isUnsupported(error)) return false;
    throw error;
  } finally {
    await handle.close();
  }
}

/**
 * Syncs a directory, or does nothing if the file system cannot. The node warns about that once, at startup.
 */
async function syncDirectory(path: string): Promise<void> {
  await trySyncDirectory(path);
}

/**
 * Creates a directory and its missing parents, and syncs each directory that gained an entry. Node's
 * `recursive` option is avoided because it never returns if `mkdir` reports ENOENT although the parent
 * exists, as in /proc or in a deleted working directory.
 */
async function makeDirectory(path: string, mayLackParent = true): Promise<void> {
  const parent = dirname(resolve(path));
  try {
    await fs.promises.mkdir(path, DIRECTORY_MODE);
  } catch (error) {
    if (systemCode(error) === "ENOENT" && mayLackParent && parent !== resolve(path)) {
      await makeDirectory(parent);
      return await makeDirectory(path, false);
    }
    // Check whether the directory already exists, since some systems then report EROFS or EPERM, not EEXIST.
    if ((await fs.promises.stat(path).catch(() => null))?.isDirectory()) return;
    throw error;
  }
  await syncDirectory(parent);
}

export const nodeDisk: Disk = {
  open: (path, mode) =>
    new Promise((resolveCall, reject) => {
      fs.open(path, FLAGS[mode], FILE_MODE, (error, fd) =>
        error === null ? resolveCall(fileOf(fd, mode)) : reject(error),
      );
    }),
  list: (directory) => fs.promises.readdir(directory),
  makeDirectory,
  removeDirectory: (path) => fs.promises.rmdir(path),
  removeTree: (path) => fs.promises.rm(path, { recursive: true, force: true }),
  rename: (from, to) => fs.promises.rename(from, to),
  unlink: (path) => fs.promises.unlink(path),
  link: (from, to) => fs.promises.link(from, to),
  syncDirectory,
  async identity(path) {
    const { dev, ino } = await fs.promises.stat(path, { bigint: true });
    return `${dev}:${ino}`;
  },
  idle: (ms) => new Promise((resolveCall) => setTimeout(resolveCall, ms)),
  salt() {
    const bytes = randomBytes(8);
    return [bytes.readUInt32LE(0), bytes.readUInt32LE(4)];
  },
};
