/**
 * A reserve file that keeps some disk space from other programs. When the disk runs out, the node deletes the
 * file so that it can keep running and free more space.
 */
import { randomFill } from "node:crypto";
import { open, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { isSpareName } from "../../../cluster/log/segment-pool.ts";
import type { Disk, DiskFile } from "../../../common/disk.ts";
import { isDiskFull } from "../../../common/errors.ts";
import { diskBounds } from "../../base/limits/limits.ts";
import { diskSpace } from "../../store/file-system.ts";

const CHUNK_BYTES = 1024 * 1024;
const scramble = promisify(randomFill);

export class Reserve {
  readonly #path: string;
  #bytes = 0;
  #wantedBytes = 0;
  #filling: Promise<void> | null = null;
  #spending: Promise<void> | null = null;
  /**
   * How many times the node has freed emergency disk space by deleting its placeholder file. If this rose
   * during a write that failed on a full disk, the write is worth retrying.
   */
  #spent = 0;

  constructor(root: string) {
    this.#path = join(root, "reserve");
  }

  get bytes(): number {
    return this.#bytes;
  }

  async open(): Promise<void> {
    this.#bytes = (await stat(this.#path).catch(() => null))?.size ?? 0;
  }

  /**
   * Grows the reserve file, which sets disk space aside, to `bytes`. If a write fails, the file stays smaller
   * until the next call.
   */
  async fill(bytes: number): Promise<void> {
    if (this.#bytes >= bytes || this.#spending !== null) return;
    this.#wantedBytes = bytes;
    this.#filling ??= this.#grow()
      .catch(() => undefined)
      .finally(() => {
        this.#filling = null;
      });
    await this.#filling;
  }

  async stop(): Promise<void> {
    this.#wantedBytes = 0;
    await this.#filling;
  }

  spend(): Promise<void> {
    this.#spending ??= this.stop().then(async () => {
      await rm(this.#path, { force: true }).catch(() => undefined);
      if (this.#bytes > 0) this.#spent += 1;
      this.#bytes = 0;
      this.#spending = null;
    });
    return this.#spending;
  }

  /**
   * Runs the disk operation `call`. If it fails because the disk is full, deletes the placeholder file that
   * reserves space for emergencies. If that freed any space, retries `call` once. `onDone` gets the result
   * first, which saves each write a second promise.
   */
  async cover<Result>(call: () => Promise<Result>, onDone?: (result: Result) => void): Promise<Result> {
    const spent = this.#spent;
    let result: Result;
    try {
      result = await call();
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      await this.spend();
      if (this.#spent === spent) throw error;
      result = await call();
    }
    onDone?.(result);
    return result;
  }

  /** Extends the reserve file with random bytes. Zeros would take no space on a compressing file system. */
  async #grow(): Promise<void> {
    const file = await open(this.#path, "a", 0o600);
    const buffer = Buffer.allocUnsafeSlow(CHUNK_BYTES);
    try {
      while (this.#bytes < this.#wantedBytes) {
        const chunk = buffer.subarray(0, this.#wantedBytes - this.#bytes);
        await scramble(chunk);
        const { bytesWritten } = await file.write(chunk);
        this.#bytes += bytesWritten;
        await file.datasync();
      }
    } finally {
      await file.close();
    }
  }
}

/**
 * Wraps a disk so that an open or write that fails for lack of space is retried after deleting the reserve
 * file. A failed sync is never retried, because the operating system may have dropped the dirty pages.
 */
export function diskWithReserve(disk: Disk, reserve: Reserve, onWritten: (bytes: number) => void): Disk {
  const covered = (file: DiskFile): DiskFile => ({
    write: (parts, position) => reserve.cover(() => file.write(parts, position), onWritten),
    read: (target, position) => file.read(target, position),
    readSync: (target, position) => file.readSync(target, position),
    sync: (withTimes) => file.sync(withTimes),
    truncate: (bytes) => file.truncate(bytes),
    size: () => file.size(),
    close: () => file.close(),
    [Symbol.asyncDispose]: () => file.close(),
  });
  return { ...disk, open: async (path, mode) => covered(await reserve.cover(() => disk.open(path, mode))) };
}

async function hasRunOut(path: string): Promise<boolean> {
  const space = await diskSpace(path);
  return space !== null && space.freeBytes < diskBounds(space.totalBytes).last;
}

/**
 * Deletes the reserve file if the disk has run out of space. This runs before the data directory is locked,
 * because locking may itself need space. That is safe, since a node holding the lock would do the same.
 */
export async function spendReserveIfRunOut(root: string): Promise<void> {
  if (await hasRunOut(root)) await new Reserve(root).spend();
}

/**
 * Lets a node start on a disk that has run out of space, by deleting files that it can do without:
 * preallocated Raft log files, and the previous run's admin.json. The caller must hold the data directory's
 * lock.
 */
export async function removeLeftoversIfRunOut(root: string, logDir: string): Promise<void> {
  if (!(await hasRunOut(logDir))) return;
  await rm(join(root, "admin.json"), { force: true });
  for (const name of (await readdir(logDir)).filter(isSpareName)) await rm(join(logDir, name));
}
