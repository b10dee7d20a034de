/**
 * The interface for the file operations of the Raft log, the snapshots and the message segments. It lets
 * tests make any operation fail, complete partially or hang. node-disk.ts has the real implementation.
 */
import { systemCode } from "./errors.ts";

/**
 * An open file. Positions and lengths are bytes. Errors are the system's own (`code` "EIO", "ENOSPC", ...).
 *
 * Open a file for reading with `await using`. Close one that is written in a `finally` block: if a write and the close
 * both fail, `using` throws a `SuppressedError`, which has no code by which to tell a full disk from a broken one.
 */
export interface DiskFile extends AsyncDisposable {
  /**
   * Writes `parts` in sequence at `position`. Returns the bytes written, which may be fewer than all: see
   * `writeFully`.
   */
  write(parts: readonly Uint8Array[], position: number): Promise<number>;
  /**
   * Reads into `target` from `position`. Returns the bytes read, which may be fewer than the file has: see
   * `readFully`.
   */
  read(target: Uint8Array, position: number): Promise<number>;
  /** A blocking version of `read`. It is needed because the Raft engine reads log entries synchronously. */
  readSync(target: Uint8Array, position: number): number;
  /** Resolves when everything written is on the disk. `withTimes` chooses fsync instead of fdatasync. */
  sync(withTimes?: boolean): Promise<void>;
  truncate(bytes: number): Promise<void>;
  size(): Promise<number>;
  close(): Promise<void>;
}

/**
 * How a file is opened. All modes except `read` allow writing.
 *
 * - `read`: opens an existing file read-only.
 * - `create`: creates the file, and fails if it exists.
 * - `replace`: creates the file, or truncates it if it exists.
 * - `update`: opens an existing file and keeps its contents.
 * - `update-durable`: like `update`, but each write is on disk when it resolves (O_DSYNC).
 */
export type DiskMode = "read" | "create" | "replace" | "update" | "update-durable";

export interface Disk {
  open(path: string, mode: DiskMode): Promise<DiskFile>;
  /** Returns the names of a directory's entries, in no particular order. */
  list(directory: string): Promise<readonly string[]>;
  /** Durably creates a directory and its parents. Succeeds if the directory already exists. */
  makeDirectory(path: string): Promise<void>;
  /** Removes an empty directory. */
  removeDirectory(path: string): Promise<void>;
  /** Removes a directory and its contents. Succeeds if the directory does not exist. */
  removeTree(path: string): Promise<void>;
  /** Renames a file, replacing `to` if it exists. The rename is durable only after `syncDirectory`. */
  rename(from: string, to: string): Promise<void>;
  unlink(path: string): Promise<void>;
  /**
   * Creates a hard link. Rejects with EXDEV, EPERM or a similar code if the file system cannot link the
   * paths.
   */
  link(from: string, to: string): Promise<void>;
  /** Makes the creations, renames and removals in a directory durable. */
  syncDirectory(path: string): Promise<void>;
  /** Returns a file identifier, which is equal for two paths if and only if they refer to the same file. */
  identity(path: string): Promise<string>;
  /** Sleeps for about `ms` milliseconds. Background jobs call it to leave disk bandwidth to other work. */
  idle(ms: number): Promise<void>;
  /**
   * Returns a salt for the checksums in a new Raft log file: two random 32-bit numbers that no earlier file
   * on this disk has used.
   */
  salt(): readonly [number, number];
}

/**
 * A throttle that a background reader calls with the number of bytes that it has read. Resolves when the
 * reader may continue, and rejects when the reader must stop.
 */
export type Pace = (bytes: number) => Promise<void>;

/**
 * Writes all of `parts` at `position`, continuing after short writes. Throws if a write makes no progress.
 */
export async function writeFully(
  file: DiskFile,
  parts: readonly Uint8Array[],
  position: number,
): Promise<void> {
  let rest = parts;
  let at = position;
  while (rest.length > 0) {
    const written = await file.write(rest, at);
    if (written <= 0) throw new Error("a write of 0 bytes");
    at += written;
    rest = withoutFirst(rest, written);
  }
}

/** Returns `parts` without the first `bytes` bytes. */
function withoutFirst(parts: readonly Uint8Array[], bytes: number): readonly Uint8Array[] {
  let skip = bytes;
  for (let i = 0; i < parts.length; i += 1) {
    const part = parts[i];
    if (part === undefined) break;
    if (skip < part.byteLength) return [part.subarray(skip), ...parts.slice(i + 1)];
    skip -= part.byteLength;
  }
  return [];
}

/** A blocking version of `readFully`: fills `target` from `position` and returns the number of bytes read. */
export function readFullySync(file: DiskFile, target: Uint8Array, position: number): number {
  let got = 0;
  while (got < target.byteLength) {
    const read = file.readSync(target.subarray(got), position + got);
    if (read === 0) break;
    got += read;
  }
  return got;
}

/** Fills `target` from `position`. Returns the bytes read, which are fewer only at the end of the file. */
export async function readFully(
  file: Pick<DiskFile, "read">,
  target: Uint8Array,
  position: number,
): Promise<number> {
  let got = 0;
  while (got < target.byteLength) {
    const read = await file.read(target.subarray(got), position + got);
    if (read === 0) break;
    got += read;
  }
  return got;
}

/** Reads a small file into memory. */
export async function readWhole(disk: Disk, path: string): Promise<Buffer> {
  await using file = await disk.open(path, "read");
  const bytes = Buffer.allocUnsafeSlow(await file.size());
  return bytes.subarray(0, await readFully(file, bytes, 0));
}

/**
 * The number of bytes of a large file to write between syncs. An append to the Raft log waits for any other
 * sync on the same disk, so each sync must be short.
 */
export const SYNC_STEP_BYTES = 2 * 1024 * 1024;

/** Replaces the contents of a file with `bytes`, and syncs them to disk. */
export async function writeWhole(disk: Disk, path: string, bytes: Uint8Array): Promise<void> {
  const file = await disk.open(path, "replace");
  try {
    for (let at = 0; at === 0 || at < bytes.length; at += SYNC_STEP_BYTES) {
      await writeFully(file, [bytes.subarray(at, at + SYNC_STEP_BYTES)], at);
      await file.sync();
    }
  } finally {
    await file.close();
  }
}

/** Replaces a file atomically and durably: writes it under a temporary name, syncs it and renames it. */
export async function writeAtomically(
  disk: Disk,
  directory: string,
  name: string,
  bytes: Uint8Array,
): Promise<void> {
  const temporaryPath = `${directory}/${name}.tmp`;
  await writeWhole(disk, temporaryPath, bytes);
  await disk.rename(temporaryPath, `${directory}/${name}`);
  await disk.syncDirectory(directory);
}

/** Resolves with `null` when the call fails because its file or directory does not exist. */
export function unlessMissing<T>(call: Promise<T>): Promise<T | null> {
  return call.catch((error: unknown) => {
    if (systemCode(error) === "ENOENT") return null;
    throw error;
  });
}

/**
 * The block of zeros that `zeroFill` writes repeatedly to preallocate a file. This size performed best in
 * measurements.
 */
const ZERO_CHUNK = Buffer.alloc(1024 * 1024);

/**
 * Writes zeros to the byte range from `from` to `to`. `afterChunk` runs after each MiB, and can return false
 * to stop.
 *
 * A background job should sync the file in `afterChunk`. One large sync at the end would keep the disk busy,
 * and delay appends to the Raft log.
 */
export async function zeroFill(
  file: DiskFile,
  from: number,
  to: number,
  afterChunk: () => Promise<boolean> = async () => true,
): Promise<void> {
  for (let at = from; at < to; at += ZERO_CHUNK.byteLength) {
    const bytes = Math.min(ZERO_CHUNK.byteLength, to - at);
    await writeFully(file, [ZERO_CHUNK.subarray(0, bytes)], at);
    if (!(await afterChunk())) return;
  }
}
