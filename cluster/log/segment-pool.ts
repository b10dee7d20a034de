/**
 * A pool of preallocated files for future log segments. Appends are cheap because they overwrite space that
 * is already allocated.
 *
 * Up to three segments freed by compaction are kept as spare files. If there is no spare, a file is filled
 * with zeros in the background. If that file is not ready either, a small file is created on demand, so that
 * an append never waits for a large one. When disk space is low, the pool keeps no spares and creates the
 * smallest files.
 *
 * Spare files have their own naming scheme and recovery does not read them, so a crash loses at most the work
 * of preparing one.
 */

import { join } from "node:path";
import { type Disk, unlessMissing, zeroFill } from "../../common/disk.ts";
import { asJob } from "../../common/job-notes.ts";
import { roundUp } from "./record.ts";
import type { SpareFile } from "./segment-file.ts";

/**
 * The maximum number of obsolete files that the Raft log keeps for reuse. Reuse avoids deleting one file and
 * creating another, both of which slow down appends. Three is enough for the two files that a compaction
 * usually frees, plus one that is already waiting.
 */
const SPARES_MAX = 3;
/**
 * The size of a Raft log file that must be created while an append waits, because no preallocated file is
 * ready. Allocating 4 MiB takes only a few milliseconds.
 */
const EXTENT_BYTES = 4 * 1024 * 1024;
/**
 * The size of a new log's first segment, and of segments created while disk space is low. It is small so that
 * startup is fast, and most logs in tests never outgrow it.
 */
const FIRST_EXTENT_BYTES = 1024 * 1024;
const PAGE_BYTES = 4096;
/**
 * The pause after each MiB while a spare file is zero-filled in the background. It leaves most of the disk's
 * time to appends.
 */
const FILL_PAUSE_MS = 10;

/**
 * How long to stop creating Raft log files ahead of time after an attempt has failed. The wait is counted in
 * log files: the next 16 are created only when they are needed. It doubles with each further failure.
 *
 * Attempts must be rare on a nearly full disk, because each one uses up the remaining space and makes other
 * writes fail.
 */
const BACKOFF_SEGMENTS_MIN = 16;
const BACKOFF_SEGMENTS_MAX = 1_024;

/** Returns whether `name` is the name of a spare segment file, complete or still being filled. */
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
  /**
   * Whether preallocation has fallen behind: the Raft log needed a new file and none was ready. The next file
   * is then zero-filled at full speed, without the usual pauses.
   */
  #isLate = false;
  #stopped = false;
  /** The number of consecutive failures to preallocate a spare file. */
  #failures = 0;
  /**
   * After a failed preallocation, how many more log files must be created on demand before preallocation is
   * tried again.
   */
  #backoffSegments = 0;

  constructor(disk: Disk, directory: string, segmentBytes: number, isTight = (): boolean => false) {
    this.#isTight = isTight;
    this.#disk = disk;
    this.#directory = directory;
    this.#segmentBytes = segmentBytes;
  }

  /**
   * Takes over the files that the node preallocated for its Raft log before it restarted. Deletes those that
   * are incomplete, have the wrong size or are not needed.
   */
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

  /**
   * Returns a file of at least `bytes` bytes for the next segment of the Raft log. It uses a preallocated
   * file if one is large enough, and otherwise creates one. Pass `first` for a new log, whose first file is
   * kept small.
   */
  async take(bytes: number, first: boolean): Promise<SpareFile> {
    const spare = this.#spares[0];
    if (spare !== undefined && spare.capacity >= bytes) {
      this.#spares.shift();
      return spare;
    }
    this.#isLate = !first;
    this.#backoffSegments = Math.max(0, this.#backoffSegments - 1);
    const extent = Math.min(this.#segmentBytes, first || this.#isTight() ? FIRST_EXTENT_BYTES : EXTENT_BYTES);
    const capacity = bytes <= extent ? extent : roundUp(Math.max(bytes, extent), PAGE_BYTES);
    return { path: await asJob("new log file", this.#fill(capacity, false)), capacity, recycled: false };
  }

  /**
   * Starts preallocating a spare file in the background if there is none. A failure is harmless, because the
   * next segment is then created on demand.
   */
  prepareSoon(): void {
    if (this.#isTight()) void this.shrink();
    if (this.#spares.length > 0 || this.#filling !== null || this.#stopped || this.#backoffSegments > 0)
      return;
    if (this.#isTight()) return;
    this.#filling = this.#prepare().finally(() => {
      this.#filling = null;
    });
  }

  /**
   * Keeps a Raft log file that compaction has made obsolete, so that new entries can reuse it. Deletes it
   * instead if its size, `capacity`, is not the standard one, or no further spare file is wanted. Resolves
   * once the change is durable.
   */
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

  /**
   * Removes the spare files that still contain old log entries from the pool, and returns their paths. The
   * caller must delete them.
   */
  takeUsed(): string[] {
    const used = this.#spares.filter(({ recycled }) => recycled);
    this.#spares = this.#spares.filter(({ recycled }) => !recycled);
    return used.map(({ path }) => path);
  }

  /** Deletes a file that must not be recycled, if it still exists. Resolves once the deletion is durable. */
  async discard(path: string): Promise<void> {
    await unlessMissing(this.#disk.unlink(path));
    await this.#disk.syncDirectory(this.#directory);
  }

  /**
   * Deletes all spare files if disk space is low. A file that cannot be deleted is left for the next startup
   * to clean up.
   */
  async shrink(): Promise<void> {
    if (!this.#isTight()) return;
    for (const { path } of this.#spares.splice(0)) await this.#disk.unlink(path).catch(() => undefined);
  }

  /**
   * Returns whether a Raft log file of `capacity` bytes is too large to keep, because the disk is low on
   * space. The log then switches to a smaller file without filling this one.
   */
  isWasteful(capacity: number): boolean {
    return capacity > EXTENT_BYTES && this.#isTight();
  }

  /** Stops background preallocation, and resolves once it has ended. */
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
      // Count the failure to preallocate a Raft log file. Each one lengthens the wait before the next
      // attempt. The error is ignored here: if its cause persists, it is reported when the log needs a file
      // and cannot create it.
      this.#failures += 1;
      this.#backoffSegments = Math.min(
        BACKOFF_SEGMENTS_MAX,
        BACKOFF_SEGMENTS_MIN * 2 ** (this.#failures - 1),
      );
    }
  }

  /**
   * Preallocates a Raft log file by writing `capacity` zero bytes and syncing them. Returns the file's path.
   *
   * With `inBackground`, it syncs and may pause after each MiB, so that log appends are not delayed. It then
   * also ends early if `stop` is called.
   */
  async #fill(capacity: number, inBackground: boolean): Promise<string> {
    const path = this.#nextPath("tmp");
    const file = await this.#disk.open(path, "create");
    try {
      await zeroFill(file, 0, capacity, async () => {
        if (inBackground) await file.sync();
        if (inBackground && !this.#isLate && !this.#stopped) await this.#disk.idle(FILL_PAUSE_MS);
        return !(inBackground && this.#stopped);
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
    await using file = await this.#disk.open(path, "read");
    return await file.size();
  }

  #nextPath(kind: "free" | "tmp"): string {
    this.#serial += 1;
    return join(this.#directory, `spare-${this.#serial}.${kind}`);
  }
}
