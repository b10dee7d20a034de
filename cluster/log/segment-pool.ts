/**
 * Files for the segments to come, allocated ahead of need: writing over space that the file has is what makes an append cheap.
 * A segment that compaction lets go of is kept as a spare (at most three); without one, a file is filled with zeros in the background;
 * when even that is not ready, a small file is made on the spot rather than let an append wait for a large one.
 * A tight disk keeps no spares, and gets the smallest files.
 *
 * Spares have names of their own and mean nothing to recovery: a crash at any point costs at most the work.
 */

import { join } from "node:path";
import { type Disk, unlessMissing, zeroFill } from "../../common/disk.js";
import { asJob } from "../../common/job-notes.js";
import { roundUp } from "./record.js";
import type { SpareFile } from "./segment-file.js";

/** A snapshot frees two segments while one is ready. With less room, each would remove a file and fill another, and both slow the appends. */
const SPARES_MAX = 3;
/** Size of a segment that is made on the spot: 4 MiB take a few milliseconds. */
const EXTENT_BYTES = 4 * 1024 * 1024;
/** The first segment of a new log: a start should not wait, and most logs of a test stay smaller. */
const FIRST_EXTENT_BYTES = 1024 * 1024;
const PAGE_BYTES = 4096;
/** Between two MiB of a spare that is filled in the background: appends have the disk for most of the time. */
const REST_MS = 10;

/** Backoff after a failed spare, in segments: each attempt fills a nearly full disk and makes other writes fail. */
const RESTS_MIN = 16;
const RESTS_MAX = 1_024;

/** True for a name of this pool, finished or not. */
export function isSpareName(name: string): boolean {
  return /^spare-\d+\.(?:free|tmp)$/.test(name);
}

export class SegmentPool {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #segmentBytes: number;
  readonly #isTight: () => boolean;
  #spares: SpareFile[] = [];
  #serial = 0;
  #filling: Promise<void> | null = null;
  /** A segment had to be made on the spot: the spare is filled without rests. */
  #isLate = false;
  #stopped = false;
  /** Spares in a row that could not be filled. */
  #failures = 0;
  /** Segments that are made on the spot before another spare is tried. */
  #rests = 0;

  constructor(disk: Disk, directory: string, segmentBytes: number, isTight = (): boolean => false) {
    this.#isTight = isTight;
    this.#disk = disk;
    this.#directory = directory;
    this.#segmentBytes = segmentBytes;
  }

  /** Takes over the spares that an earlier run left; removes the unfinished, the wrong-sized and the surplus. */
  async adopt(names: readonly string[]): Promise<void> {
    for (const name of names) {
      const path = join(this.#directory, name);
      this.#serial = Math.max(this.#serial, Number(/\d+/.exec(name)?.[0] ?? 0));
      const usable = name.endsWith(".free") && this.#wantsSpare();
      if (usable && (await this.#sizeOf(path)) === this.#segmentBytes) {
        this.#spares.push({ path, capacity: this.#segmentBytes, recycled: true });
      } else {
        await this.#disk.unlink(path);
      }
    }
  }

  /** A file for a segment of at least `bytes` bytes. `first`: for a log that has no segment yet. */
  async take(bytes: number, first: boolean): Promise<SpareFile> {
    const spare = this.#spares[0];
    if (spare !== undefined && spare.capacity >= bytes) {
      this.#spares.shift();
      return spare;
    }
    this.#isLate = !first;
    this.#rests = Math.max(0, this.#rests - 1);
    const extent = Math.min(this.#segmentBytes, first || this.#isTight() ? FIRST_EXTENT_BYTES : EXTENT_BYTES);
    const capacity = bytes <= extent ? extent : roundUp(Math.max(bytes, extent), PAGE_BYTES);
    return { path: await asJob("new log file", this.#fill(capacity, false)), capacity, recycled: false };
  }

  /** Begins to prepare a spare when there is none. A failure is no harm: the next segment is then made on the spot. */
  prepareSoon(): void {
    if (this.#isTight()) void this.shrink();
    if (this.#spares.length > 0 || this.#filling !== null || this.#stopped || this.#rests > 0) return;
    if (this.#isTight()) return;
    this.#filling = this.#prepare().finally(() => {
      this.#filling = null;
    });
  }

  /** Keeps the file of a segment that is not needed any more, or removes it. Durable when it resolves. */
  async recycle(path: string, capacity: number): Promise<void> {
    if (capacity === this.#segmentBytes && this.#wantsSpare()) {
      const spare = this.#nextPath("free");
      await this.#disk.rename(path, spare);
      this.#spares.push({ path: spare, capacity, recycled: true });
    } else {
      await this.#disk.unlink(path);
    }
    await this.#disk.syncDirectory(this.#directory);
  }

  /** The paths of the spares that still have old entries. They are the caller's to discard. */
  takeUsed(): string[] {
    const used = this.#spares.filter(({ recycled }) => recycled);
    this.#spares = this.#spares.filter(({ recycled }) => !recycled);
    return used.map(({ path }) => path);
  }

  /** Removes a file that may be missing already, and must not get new entries. Durable when it resolves. */
  async discard(path: string): Promise<void> {
    await unlessMissing(this.#disk.unlink(path));
    await this.#disk.syncDirectory(this.#directory);
  }

  /** On a tight disk, removes the spares. A file that stays is removed at the next start. */
  async shrink(): Promise<void> {
    if (!this.#isTight()) return;
    for (const { path } of this.#spares.splice(0)) await this.#disk.unlink(path).catch(() => undefined);
  }

  /** Whether a segment of this size should be given up before it is full. */
  isWasteful(capacity: number): boolean {
    return capacity > EXTENT_BYTES && this.#isTight();
  }

  /** Resolves when nothing is being prepared any more. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await this.#filling;
  }

  #wantsSpare(): boolean {
    return this.#spares.length < SPARES_MAX && !this.#isTight();
  }

  async #prepare(): Promise<void> {
    try {
      const filled = await asJob("new log file", this.#fill(this.#segmentBytes, true));
      if (this.#stopped) return await this.#disk.unlink(filled);
      const path = this.#nextPath("free");
      await this.#disk.rename(filled, path);
      this.#spares.push({ path, capacity: this.#segmentBytes, recycled: false });
      this.#isLate = false;
      this.#failures = 0;
    } catch {
      // The error surfaces if the next segment cannot be made either.
      this.#failures += 1;
      this.#rests = Math.min(RESTS_MAX, RESTS_MIN * 2 ** (this.#failures - 1));
    }
  }

  /** A new file of zeros, synced. `gently`: MiB by MiB, and not to the end when the pool is stopped. */
  async #fill(capacity: number, gently: boolean): Promise<string> {
    const path = this.#nextPath("tmp");
    const file = await this.#disk.open(path, "create");
    try {
      await zeroFill(file, 0, capacity, async () => {
        if (gently) await file.sync();
        if (gently && !this.#isLate && !this.#stopped) await this.#disk.idle(REST_MS);
        return !(gently && this.#stopped);
      });
      await file.sync();
    } catch (error) {
      await file.close().catch(() => undefined);
      await this.#disk.unlink(path).catch(() => undefined);
      throw error;
    }
    await file.close();
    return path;
  }

  async #sizeOf(path: string): Promise<number> {
    const file = await this.#disk.open(path, "read");
    try {
      return await file.size();
    } finally {
      await file.close();
    }
  }

  #nextPath(kind: "free" | "tmp"): string {
    this.#serial += 1;
    return join(this.#directory, `spare-${this.#serial}.${kind}`);
  }
}
