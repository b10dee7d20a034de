/**
 * Port: the file operations under the log, the snapshots and the message segments, so that a test can fail, tear or freeze
 * any one of them. node-disk.ts implements it.
 */
import { systemCode } from "./errors.js";

/** An open file. Positions and lengths are bytes. Errors are the system's own (`code` "EIO", "ENOSPC", ...). */
export interface DiskFile {
  /** Writes `parts` in sequence at `position`. Returns the bytes written, which may be fewer than all: see `writeFully`. */
  write(parts: readonly Uint8Array[], position: number): Promise<number>;
  /** Reads into `target` from `position`. Returns the bytes read, which may be fewer than the file has: see `readFully`. */
  read(target: Uint8Array, position: number): Promise<number>;
  /** A blocking `read`, because the consensus engine asks for entries in the middle of a step. */
  readSync(target: Uint8Array, position: number): number;
  /** Resolves when everything written is on the disk. */
  sync(): Promise<void>;
  truncate(bytes: number): Promise<void>;
  size(): Promise<number>;
  close(): Promise<void>;
}

/**
 * `read` opens an existing file read-only; all other modes also write. `create` needs a free name, `replace` empties a file that
 * exists, `update` keeps its contents. With `update-durable` each write is on the disk when it resolves (O_DSYNC).
 */
export type DiskMode = "read" | "create" | "replace" | "update" | "update-durable";

export interface Disk {
  open(path: string, mode: DiskMode): Promise<DiskFile>;
  /** Names in a directory, in no particular order. */
  list(directory: string): Promise<readonly string[]>;
  /** Creates a directory and its parents, durably. An existing directory is no error. */
  makeDirectory(path: string): Promise<void>;
  /** Removes an empty directory. */
  removeDirectory(path: string): Promise<void>;
  /** Removes a directory with its contents; a missing one is no error. */
  removeTree(path: string): Promise<void>;
  /** Replaces `to` if it is there. Durable after `syncDirectory`. */
  rename(from: string, to: string): Promise<void>;
  unlink(path: string): Promise<void>;
  /** A second name for the same file. Rejects with EXDEV, EPERM and the like where the disk cannot. */
  link(from: string, to: string): Promise<void>;
  /** Makes the creations, renames and removals in a directory durable. */
  syncDirectory(path: string): Promise<void>;
  /** The same text for two paths if and only if they name the same file. */
  identity(path: string): Promise<string>;
  /** Resolves after about `ms` milliseconds in which background work leaves the disk to others. */
  idle(ms: number): Promise<void>;
  /** Two random 32-bit numbers that no file of this disk was salted with before. */
  salt(): readonly [number, number];
}

/** Called by a background reader with the bytes that it has read. Resolves when it may go on, and rejects when it must stop. */
export type Pace = (bytes: number) => Promise<void>;

/** Writes all of `parts`, however many calls it takes. A call that writes nothing is an error. */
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

/** `parts` without their first `bytes` bytes. */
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

/** A blocking `readFully`. */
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
  const file = await disk.open(path, "read");
  try {
    const bytes = Buffer.allocUnsafeSlow(await file.size());
    return bytes.subarray(0, await readFully(file, bytes, 0));
  } finally {
    await file.close();
  }
}

/** An append to the log waits for every sync of its disk, so a large file is synced in steps of this size. */
export const SYNC_STEP_BYTES = 2 * 1024 * 1024;

/** Makes `bytes` the durable contents of a file. */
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
export async function writeAside(
  disk: Disk,
  directory: string,
  name: string,
  bytes: Uint8Array,
): Promise<void> {
  const aside = `${directory}/${name}.tmp`;
  await writeWhole(disk, aside, bytes);
  await disk.rename(aside, `${directory}/${name}`);
  await disk.syncDirectory(directory);
}

/** Resolves with `null` when the call fails because its file or directory does not exist. */
export function unlessMissing<T>(call: Promise<T>): Promise<T | null> {
  return call.catch((error: unknown) => {
    if (systemCode(error) === "ENOENT") return null;
    throw error;
  });
}

/** Zeros are written in pieces of this size (measured: the best for preparing segments). */
const ZERO_CHUNK = Buffer.alloc(1024 * 1024);

/**
 * Writes zeros from `from` to `to`. `afterChunk` runs after each MiB (a background filler syncs there, so that a mass of
 * unwritten pages never stands in front of an append) and stops the filling by giving false.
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
