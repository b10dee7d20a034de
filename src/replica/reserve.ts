/** A file that holds room back from other programs. The node removes it when the disk runs out, to go on and to shrink. */
import { randomFill } from "node:crypto";
import { open, readdir, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { isSpareName } from "../../cluster/log/segment-pool.js";
import type { Disk, DiskFile } from "../../common/disk.js";
import { isDiskFull } from "../../common/errors.js";
import { diskBounds } from "../base/limits/limits.js";
import { diskSpace } from "../store/file-system.js";

const CHUNK_BYTES = 1024 * 1024;
const scramble = promisify(randomFill);

export class Reserve {
  readonly #path: string;
  #bytes = 0;
  #wantedBytes = 0;
  #filling: Promise<void> | null = null;
  #spending: Promise<void> | null = null;
  /** Counts the removals, so that a failed write can tell whether one came after it began. */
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

  /** Grows the file to this size. A failure leaves it smaller until the next call. */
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

  /** Runs a call, and once more if it failed for lack of room and the reserve gave some. */
  async cover<Result>(call: () => Promise<Result>): Promise<Result> {
    const spent = this.#spent;
    try {
      return await call();
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      await this.spend();
      if (this.#spent === spent) throw error;
      return call();
    }
  }

  /** Random bytes, because a file system that compresses gives zeros no room. */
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

/** A disk whose calls the reserve covers. A failed sync is never repeated: the system may have dropped its pages. */
export function coveredDisk(disk: Disk, reserve: Reserve, onWritten: (bytes: number) => void): Disk {
  const covered = (file: DiskFile): DiskFile => ({
    async write(parts, position) {
      const bytes = await reserve.cover(() => file.write(parts, position));
      onWritten(bytes);
      return bytes;
    },
    read: (target, position) => file.read(target, position),
    readSync: (target, position) => file.readSync(target, position),
    sync: () => file.sync(),
    truncate: (bytes) => file.truncate(bytes),
    size: () => file.size(),
    close: () => file.close(),
  });
  return { ...disk, open: async (path, mode) => covered(await reserve.cover(() => disk.open(path, mode))) };
}

async function hasRunOut(path: string): Promise<boolean> {
  const space = await diskSpace(path);
  return space !== null && space.freeBytes < diskBounds(space.totalBytes).last;
}

/** Comes before the directory's lock, which may itself need room. A node that holds the lock would do the same. */
export async function spendReserveIfRunOut(root: string): Promise<void> {
  if (await hasRunOut(root)) await new Reserve(root).spend();
}

/** Room for a start without a reserve: the log's spare files, and the last start's secret. Needs the lock. */
export async function removeLeftoversIfRunOut(root: string, logDir: string): Promise<void> {
  if (!(await hasRunOut(logDir))) return;
  await rm(join(root, "admin.json"), { force: true });
  for (const name of (await readdir(logDir)).filter(isSpareName)) await rm(join(logDir, name));
}
