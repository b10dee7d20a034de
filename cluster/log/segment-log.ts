/**
 * The on-disk Raft log. Each append is one checksummed frame, written to preallocated space with a single
 * asynchronous write. With "fsync" durability, the file is opened with O_DSYNC, so the write needs no other
 * sync. Appends and compactions run one at a time, so only the last frame can be incomplete.
 * log-syncer.ts handles the other settings.
 *
 * The newest entries are cached in memory. For older entries, memory holds only an index (entry-index.ts).
 */

import { join } from "node:path";
import type { Pace } from "../../common/disk.ts";
import { type Disk, writeFully } from "../../common/disk.ts";
import { assertInvariant, invariantError, isDamage, unlessDamaged } from "../../common/errors.ts";
import { nodeDisk } from "../../common/node-disk.ts";
import { toDiskError } from "../base/errors.ts";
import type { GroupId, LogIndex, RaftEntry, SnapshotMeta, Term } from "../base/types.ts";
import { EndMark } from "./end-mark.ts";
import { ByteBudget, loadEntries, openSegment, readEntries } from "./entry-reader.ts";
import { FRAME_HEADER_BYTES, FrameEncoder } from "./frame.ts";
import { checkAppend, checkCompact, checkRange, LogState } from "./log-state.ts";
import type {
  DeferredAppends,
  LogAppend,
  LogRepairs,
  LogStore,
  RecoveredLog,
  SyncTiming,
} from "./log-store.ts";
import { LogSyncer } from "./log-syncer.ts";
import { RecentEntries } from "./recent-entries.ts";
import { type LogRecord, type MeasuredRecord, measureRecord } from "./record.ts";
import { recoverLog } from "./recovery.ts";
import { isLogSegmentIntact } from "./segment-check.ts";
import {
  capacityFor,
  createSegment,
  type Durability,
  type SegmentFile,
  segmentName,
} from "./segment-file.ts";
import { SegmentPool } from "./segment-pool.ts";

export interface SegmentLogOptions {
  /** The directory reserved for the log. It is created if it does not exist. */
  readonly dir: string;
  readonly group: GroupId;
  /** The size of a segment file, from 4 KiB to 1 GiB. Compaction frees disk space in whole segments. */
  readonly segmentBytes: number;
  readonly durability: Durability;
  readonly disk?: Disk;
  /** Returns whether the disk is low on free space. */
  readonly isTight?: () => boolean;
  /** Called when the log has begun a new segment file. */
  readonly onSegment?: () => void;
  /** The maximum size of the in-memory cache of the newest entries. */
  readonly cacheBytesMax?: number;
  readonly cacheEntriesMax?: number | undefined;
}

const MIB = 1024 * 1024;
const SEGMENT_BYTES_MIN = 4096;
const SEGMENT_BYTES_MAX = 1024 * MIB;
const CACHE_BYTES_MAX = 32 * MIB;
/** The maximum size of a log frame: a sanity limit, well below what the 32-bit length field can hold. */
const FRAME_BYTES_MAX = 1024 * MIB;

export class SegmentLog implements LogStore {
  /** The size of the incomplete last write that `open` discarded, or 0. */
  tornBytes = 0;
  readonly #options: SegmentLogOptions;
  readonly #disk: Disk;
  readonly #pool: SegmentPool;
  readonly #syncer: LogSyncer;
  readonly #recent: RecentEntries;
  readonly #encoder = new FrameEncoder();
  /** The log's segments, oldest first and consecutively numbered. Appends go to the last one. */
  #segments: SegmentFile[] = [];
  #state = new LogState();
  #nextSequence = 1;
  /**
   * The last queued append or compaction. Each new operation waits for it, so that they run one at a time.
   */
  #turn: Promise<void> = Promise.resolve();
  /**
   * The last queued removal of old segments. Removals run one at a time, oldest first, concurrently with
   * appends.
   */
  #dropping: Promise<void> = Promise.resolve();
  /** The asynchronous reads in progress, each with the segment that must stay open until it finishes. */
  readonly #loads = new Map<Promise<unknown>, SegmentFile>();
  #failure: Error | null = null;
  /** A small file that records the last append that is known to be on disk. It is `null` until `open`. */
  #endMark: EndMark | null = null;
  readonly #damaged = new WeakSet<SegmentFile>();
  /**
   * The Raft log files whose contents must be erased from disk (see `retireFiles`). After compaction, they
   * are deleted instead of being kept for reuse.
   */
  readonly #retired = new WeakSet<SegmentFile>();
  #onDamage: (() => void) | null = null;

  readonly repairs: LogRepairs = {
    onDamage: (listener) => {
      this.#onDamage = listener;
    },
    damaged: () => this.#segments.filter((segment) => this.#damaged.has(segment)).map(({ path }) => path),
    scrub: (pace) => this.#scrub(pace),
    dropDamaged: () => this.#dropAll(this.#damaged),
  };

  readonly deferred: DeferredAppends;

  constructor(options: SegmentLogOptions) {
    const { dir, segmentBytes } = options;
    assertInvariant(
      segmentBytes >= SEGMENT_BYTES_MIN && segmentBytes <= SEGMENT_BYTES_MAX,
      "a log segment has 4 KiB to 1 GiB",
    );
    this.#options = options;
    this.#disk = options.disk ?? nodeDisk;
    this.#pool = new SegmentPool(this.#disk, dir, segmentBytes, options.isTight);
    this.#syncer = new LogSyncer(this.#disk, dir);
    this.#recent = new RecentEntries(options.cacheBytesMax ?? CACHE_BYTES_MAX, options.cacheEntriesMax);
    this.deferred = {
      durability: options.durability,
      sync: (given) => this.#syncDeferred(given?.isPeriodic ?? false),
      mayHaveLostEntries: () => this.#syncer.mark === "inherited",
      acceptLoss: () => this.#exclusive(() => this.#orFail(this.#syncer.unmark())),
    };
  }

  async open(): Promise<RecoveredLog> {
    const { dir, group, durability } = this.#options;
    const found = await recoverLog({ disk: this.#disk, dir, group, durability });
    this.#segments = found.segments;
    this.#state = found.state;
    this.#nextSequence = found.nextSequence;
    this.tornBytes = found.tornBytes;
    this.#syncer.synced = found.nextSequence - 1;
    if (found.hasUnsyncedMark) this.#syncer.mark = "inherited";
    try {
      await this.#pool.adopt(found.spareNames);
      if (this.#segments.length === 0) await this.#roll(0);
      this.#endMark = await EndMark.open(this.#disk, dir, found.hasEndMark);
      this.#endMark?.writeSoon(this.#syncer.synced);
    } catch (error) {
      const opened = this.#segments;
      // Clear the list so that `close` does not close the segments again. By then, their descriptors may
      // belong to other files.
      this.#segments = [];
      for (const segment of opened) await segment.file.close().catch(() => undefined);
      throw toDiskError(error, `opening the log in ${dir}`);
    }
    return {
      hardState: this.#state.hardState,
      snapshot: this.#state.snapshot,
      firstIndex: this.firstIndex(),
      lastIndex: this.lastIndex(),
      tornBytes: found.tornBytes,
    };
  }

  firstIndex(): LogIndex {
    return this.#state.firstIndex;
  }

  lastIndex(): LogIndex {
    return this.#state.lastIndex;
  }

  term(index: LogIndex): Term {
    return this.#state.term(index);
  }

  entries(lo: LogIndex, hi: LogIndex, bytesMax: number): readonly RaftEntry[] {
    checkRange(lo, hi, this.firstIndex(), this.lastIndex());
    const entries: RaftEntry[] = [];
    const budget = new ByteBudget(bytesMax);
    const cached = Math.min(hi, Math.max(lo, this.#recent.first));
    if (lo < cached) {
      if (!this.#readOld({ lo, hi: cached }, budget, entries)) return entries;
    }
    for (let index = cached; index < hi; index += 1) {
      const entry = this.#recent.at(index);
      if (entry === undefined) throw invariantError(`entry ${index} is not among the recent ones`);
      if (!budget.take(entry.data.byteLength)) break;
      entries.push(entry);
    }
    return entries;
  }

  /**
   * Reads uncached entries from disk into `entries`. Returns false if they did not all fit in `budget`.
   * Throws `log_corrupt` or `disk_failed`.
   */
  #readOld(
    range: { readonly lo: LogIndex; readonly hi: LogIndex },
    budget: ByteBudget,
    entries: RaftEntry[],
  ): boolean {
    try {
      return readEntries(this.#state.index, this.#segments, range, budget, entries);
    } catch (error) {
      throw toDiskError(error, `reading the log in ${this.#options.dir}`);
    }
  }

  membershipChanges(lo: LogIndex, hi: LogIndex): readonly LogIndex[] {
    return this.#state.index.membershipChanges(lo, hi);
  }

  isCached(index: LogIndex): boolean {
    return index >= this.#recent.first;
  }

  async load(lo: LogIndex, bytes: number): Promise<readonly RaftEntry[]> {
    checkRange(lo, lo + 1, this.firstIndex(), this.lastIndex());
    const { index } = this.#state;
    const segment = openSegment(this.#segments, index.segment(lo));
    const load = loadEntries(index, segment, lo, bytes);
    this.#loads.set(load, segment);
    try {
      return await load;
    } catch (error) {
      if (isDamage(error)) this.#noteDamage(segment);
      throw toDiskError(error, `reading the log in ${this.#options.dir}`);
    } finally {
      this.#loads.delete(load);
    }
  }

  #noteDamage(segment: SegmentFile): void {
    // Report each corrupt log file only once, and only if it is still part of the Raft log. A file that was
    // compacted away during a read may have been reused, which merely looks like corruption.
    if (this.#onDamage === null || this.#damaged.has(segment) || !this.#segments.includes(segment)) return;
    this.#damaged.add(segment);
    this.#onDamage();
  }

  async #scrub(pace: Pace): Promise<void> {
    for (const segment of [...this.#segments]) {
      if (!(await unlessDamaged(isLogSegmentIntact(this.#disk, segment, pace)))) this.#noteDamage(segment);
    }
  }

  async retireFiles(): Promise<() => Promise<boolean>> {
    let spares: readonly string[] = [];
    await this.#exclusive(async () => {
      await this.#dropping;
      for (const segment of this.#segments) this.#retired.add(segment);
      spares = this.#pool.takeUsed();
    });
    try {
      for (const path of spares) await this.#pool.discard(path);
    } catch (error) {
      throw this.#fail(error, `removing spare segments in ${this.#options.dir}`);
    }
    return async () => {
      const isDropped = await this.#dropAll(this.#retired);
      await this.#dropping;
      return isDropped;
    };
  }

  /**
   * Tries to delete the `unwanted` files of the Raft log, and returns whether all are gone. They can be
   * deleted only once all their entries are compacted. If the log is still appending to one of them, it
   * switches to a new file.
   */
  async #dropAll(unwanted: WeakSet<SegmentFile>): Promise<boolean> {
    const isLeft = (): boolean => this.#segments.some((segment) => unwanted.has(segment));
    if (!isLeft()) return true;
    await this.#exclusive(async () => {
      const count = this.#segments.findLastIndex((segment) => unwanted.has(segment)) + 1;
      if (count === this.#segments.length)
        await this.#roll(0).catch((error: unknown) => {
          throw this.#fail(error, `beginning a segment in ${this.#options.dir}`);
        });
      if (this.#segments.slice(0, count).every(({ indexMax }) => indexMax < this.firstIndex()))
        await this.#drop(count);
    });
    return !isLeft();
  }

  append(batch: LogAppend, timing: SyncTiming = "now"): Promise<void> {
    return this.#exclusive(async () => {
      checkAppend(this.#state, batch);
      const { snapshot } = batch;
      const isAllowed = timing === "now" || (await this.#prepareFor(timing));
      const record = snapshot === undefined ? batch : { ...batch, marker: snapshot, installs: true };
      await this.#write(record, isAllowed ? timing : "now");
      // Installing a snapshot discards all existing entries, even those with indexes above the snapshot's. So
      // remove every log file except the newest, whatever indexes it holds.
      if (snapshot !== undefined) void this.#drop(this.#segments.length - 1).catch(() => undefined);
      this.#prepareAhead();
    });
  }

  /** Creates or removes `unsynced.mark` as `timing` requires, and returns whether that timing can be used. */
  async #prepareFor(timing: Exclude<SyncTiming, "now">): Promise<boolean> {
    const syncer = this.#syncer;
    if (this.#options.durability === "fsync") return false;
    if (timing === "deferred" && syncer.mark === "none") await syncer.tryMark();
    if (timing === "never" && syncer.mark === "own") await this.#orFail(syncer.unmark());
    return syncer.mark === (timing === "deferred" ? "own" : "none");
  }

  async #syncDeferred(isPeriodic: boolean): Promise<void> {
    if (this.#options.durability === "fsync") return;
    await this.#turn;
    await this.#orFail(this.#syncer.sync(isPeriodic));
    if (!isPeriodic) this.#endMark?.writeSoon(this.#syncer.synced);
  }

  #orFail(sync: Promise<void>): Promise<void> {
    return sync.catch((error: unknown) => {
      throw this.#fail(error, `syncing the log in ${this.#options.dir}`);
    });
  }

  async compact(marker: SnapshotMeta): Promise<void> {
    let dropped: Promise<void> = Promise.resolve();
    await this.#exclusive(async () => {
      if (!checkCompact(this.#state, marker, (index) => this.term(index))) return;
      await this.#pool.shrink();
      await this.#write({ entries: [], marker, installs: false }, "now");
      const kept = this.#segments.findIndex((segment) => segment.indexMax > marker.index);
      const last = this.#segments.length - 1;
      dropped = this.#drop(kept < 0 ? last : Math.min(kept, last));
    });
    await dropped;
    if (this.#pool.isWasteful(this.#segments.at(-1)?.capacity ?? 0)) await this.#leaveSegment(marker.index);
  }

  /**
   * Switches the Raft log from a large preallocated file to a new, small one, because disk space is low.
   * `base` is the index up to which the log was just compacted. If no entries follow it, the large file holds
   * nothing useful and is deleted at once.
   *
   * Remove obsolete log files before calling this, so that the disk has space for the new file.
   */
  #leaveSegment(base: LogIndex): Promise<void> {
    return this.#exclusive(async () => {
      await this.#roll(0).catch((error: unknown) => {
        throw this.#fail(error, `beginning a segment in ${this.#options.dir}`);
      });
      if (this.lastIndex() === base) await this.#drop(this.#segments.length - 1);
    });
  }

  bytes(from: LogIndex = 0): number {
    const { index } = this.#state;
    const first = Math.max(from, index.first);
    if (first >= index.next) return 0;
    const number = index.segment(first);
    let bytes = -index.offset(first);
    for (const segment of this.#segments) {
      if (segment.number === number) bytes += segment.end;
      else if (segment.number > number) bytes += segment.end - segment.headerBytes;
    }
    return bytes;
  }

  async close(): Promise<void> {
    await this.#turn;
    // Errors are ignored here, because the next startup then recovers the log as it does after a crash.
    const syncer = this.#syncer;
    await (syncer.mark === "own" && this.#failure === null ? syncer.unmark() : syncer.sync()).catch(
      () => undefined,
    );
    if (this.#failure === null) await this.#endMark?.write(syncer.synced).catch(() => undefined);
    await this.#endMark?.close();
    await this.#dropping.catch(() => undefined);
    await this.#pool.stop();
    for (const segment of this.#segments) await this.#closeSegment(segment);
  }

  async #closeSegment(segment: SegmentFile): Promise<void> {
    for (const [load, source] of this.#loads) if (source === segment) await load.catch(() => undefined);
    await segment.file.close();
  }

  /** Runs `task` after all previously queued tasks. Rejects without running it if the log has failed. */
  #exclusive(task: () => Promise<void>): Promise<void> {
    const done = this.#turn.then(() => {
      if (this.#failure !== null) throw this.#failure;
      return task();
    });
    this.#turn = done.catch(() => undefined);
    return done;
  }

  /**
   * Writes a record as one frame, then updates the in-memory state. After a write error, the log
   * accepts no more writes.
   */
  async #write(record: LogRecord, timing: SyncTiming): Promise<void> {
    const measured = measureRecord(record);
    const bytes = FRAME_HEADER_BYTES + measured.bodyBytes;
    if (bytes > FRAME_BYTES_MAX) throw invariantError(`an append of ${bytes} bytes`);
    let segment = this.#segments.at(-1);
    try {
      if (segment === undefined || segment.end + bytes > segment.capacity) segment = await this.#roll(bytes);
      await writeFully(
        segment.file,
        this.#encoder.encode(measured, this.#nextSequence, segment.seed),
        segment.end,
      );
      if (this.#options.durability === "fsync") this.#syncer.synced = this.#nextSequence;
      else {
        if (timing !== "never") this.#syncer.wrote(segment.file, this.#nextSequence);
        if (timing === "now") await this.#syncer.sync();
      }
    } catch (error) {
      throw this.#fail(error, `appending to the log in ${this.#options.dir}`);
    }
    this.#take(measured, segment);
    segment.end += bytes;
    this.#nextSequence += 1;
    if (timing === "now") this.#endMark?.writeSoon(this.#syncer.synced);
  }

  #take({ record, headBytes }: MeasuredRecord, segment: SegmentFile): void {
    const { entries, hardState, marker } = record;
    if (hardState !== undefined) this.#state.hardState = hardState;
    if (marker !== undefined && record.installs === true) {
      this.#state.install(marker);
      this.#recent.cutFrom(0);
    } else if (marker !== undefined) {
      this.#state.compact(marker);
      this.#recent.dropThrough(marker.index);
    }
    const first = entries[0]?.index;
    if (first === undefined) return;
    if (first !== this.#state.index.next) {
      this.#state.cutFrom(first);
      this.#recent.cutFrom(first);
    }
    const dataStart = segment.end + FRAME_HEADER_BYTES + headBytes;
    this.#state.index.pushRecord(entries, segment.number, segment.end, dataStart);
    for (const entry of entries) this.#recent.push(entry);
    segment.indexMax = Math.max(segment.indexMax, this.#state.lastIndex);
  }

  /** Starts a new Raft log file with room for at least the next append, which takes `frameBytes` on disk. */
  async #roll(frameBytes: number): Promise<SegmentFile> {
    const { dir, group, durability } = this.#options;
    const { hardState, snapshot, lastIndex } = this.#state;
    const previous = this.#segments.at(-1);
    // Recovery accepts an incomplete frame only in the newest segment.
    await this.#syncer.sync();
    const spare = await this.#pool.take(
      capacityFor({ hardState, snapshot }, frameBytes),
      previous === undefined,
    );
    const number = (previous?.number ?? 0) + 1;
    const header = {
      group,
      number,
      salt: this.#disk.salt(),
      capacity: spare.capacity,
      recycled: spare.recycled,
      firstSequence: this.#nextSequence,
      lastIndex,
      hardState,
      snapshot,
    } as const;
    const path = join(dir, segmentName(number));
    const segment = await createSegment(this.#disk, spare, path, header, durability);
    this.#segments.push(segment);
    this.#options.onSegment?.();
    return segment;
  }

  /** Starts preallocating the next segment file once a quarter of the current segment is used. */
  #prepareAhead(): void {
    const newest = this.#segments.at(-1);
    if (newest !== undefined && newest.end > newest.capacity / 4) this.#pool.prepareSoon();
  }

  /**
   * Removes the `count` oldest segments, oldest first. Each removal is durable before the next starts, so a
   * crash cannot leave a gap.
   */
  #drop(count: number): Promise<void> {
    const dropped = this.#segments.splice(0, count);
    this.#dropping = this.#dropping.then(async () => {
      try {
        for (const segment of dropped) {
          await this.#closeSegment(segment);
          if (this.#damaged.has(segment) || this.#retired.has(segment))
            await this.#pool.discard(segment.path);
          else await this.#pool.recycle(segment.path, segment.capacity);
        }
      } catch (error) {
        throw this.#fail(error, `dropping old segments in ${this.#options.dir}`);
      }
    });
    return this.#dropping;
  }

  #fail(error: unknown, doing: string): Error {
    this.#endMark?.stop();
    this.#failure ??= toDiskError(error, doing);
    return this.#failure;
  }
}
