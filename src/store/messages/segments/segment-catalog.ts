/**
 * The list of segments: the sealed ones, oldest first, and the active one. Keeps recently used sealed
 * segments open, within limits on descriptors and on index memory.
 */

import type { Disk, DiskFile } from "../../../../common/disk.ts";
import type { Scheduler } from "../../../../common/scheduler.ts";
import { lowerBound } from "../../../../common/search.ts";
import { JangadaError } from "../../../base/errors.ts";
import { UNKNOWN_TOPIC } from "../../repairs.ts";
import type { Scratch } from "../format/block.ts";
import type { OpenPiece } from "../format/piece.ts";
import { TABLE_ROW_BYTES } from "../format/record-table.ts";
import { storeCorrupt, storeFileName } from "../format/segment-format.ts";
import type { GrowingIndex, SegmentIndex } from "../format/segment-index.ts";
import { ReadCache } from "./read-cache.ts";
import { SealedIndex } from "./sealed-index.ts";
import { SharedReads } from "./shared-reads.ts";
import type { SuspectSegments } from "./suspects.ts";
import { TopicBitmap } from "./topic-bitmap.ts";

export interface StorePorts {
  readonly disk: Disk;
  readonly scheduler: Scheduler;
}

/** The topics that take a large part of a segment. See retention/large-topics.ts. */
export interface LargeTopics {
  /** Their disk bytes in the segment, as `[topic id, bytes, ...]`. */
  readonly sizes: readonly number[];
  /** An upper bound on the disk bytes of any other topic. */
  readonly othersMax: number;
}

/** A finished segment file, to which no more messages are appended. */
export interface SealedSegment {
  readonly kind: "sealed";
  readonly number: number;
  /** The position before the segment's first message. */
  readonly basePosition: number;
  readonly lastPosition: number;
  readonly bytes: number;
  readonly indexBytes: number;
  readonly isCompressed: boolean;
  /**
   * The number of blocks in the segment. `decompressedBytes` is the memory that its messages need when
   * decompressed. Compaction uses both to limit how many compressed segments it merges at once.
   */
  readonly blocks: number;
  readonly decompressedBytes: number;
  /** Whether compressing the segment would save enough space. Undefined until a rewrite has sampled it. */
  isWorthCompressing?: boolean | undefined;
  /** Undefined until a rewrite has looked for them. */
  largeTopics?: LargeTopics | undefined;
  readonly marks: TopicBitmap;
  /**
   * One topic that recently still had messages in this segment, with the position of the last of them. As
   * long as that message has not been removed, retention knows that it must keep the segment, without opening
   * the file.
   */
  witness: { readonly topicId: number; readonly lastPosition: number } | null;
  /** Whether the segment is damaged. It is not rewritten until it has been repaired. */
  isDamaged?: boolean;
}

/**
 * The segment file to which new messages are appended. `bytes` and `lastPosition` advance only after messages
 * have been written to the file and added to its index.
 */
export interface ActiveSegment {
  readonly kind: "active";
  readonly number: number;
  readonly basePosition: number;
  lastPosition: number;
  bytes: number;
  readonly index: GrowingIndex;
  readonly handle: SegmentHandle;
}

export type Segment = SealedSegment | ActiveSegment;

export function sealedSegment(
  facts: { readonly number: number; readonly basePosition: number; readonly lastPosition: number },
  bytes: number,
  indexBytes: number,
  index: SegmentIndex,
): SealedSegment {
  const { number, basePosition, lastPosition } = facts;
  const marks = TopicBitmap.of(index.topicIds());
  const totals = index.totals();
  const isDamaged = index.summary(UNKNOWN_TOPIC) !== undefined;
  return {
    kind: "sealed",
    number,
    basePosition,
    lastPosition,
    bytes,
    indexBytes,
    isCompressed: index.isCompressed,
    blocks: index.blockCount,
    decompressedBytes: totals.bytes + totals.messages * TABLE_ROW_BYTES,
    marks,
    witness: null,
    isDamaged,
    isWorthCompressing: undefined,
    largeTopics: undefined,
  };
}

/** The fields that are needed to open a sealed segment. */
type SealedName = Pick<SealedSegment, "kind" | "number">;

/** Returns the size of a segment on disk, including its index file if it has one. */
export function diskBytes(segment: Segment): number {
  return segment.bytes + (segment.kind === "sealed" ? segment.indexBytes : 0);
}

function isDamaged(segment: Segment, confirmed: SuspectSegments["confirmed"]): boolean {
  return confirmed.has(segment.number) || (segment.kind === "sealed" && segment.isDamaged === true);
}

/**
 * Thrown when a rewrite replaced a segment before a reader could open it. The reader must look up its
 * position again.
 */
export class SegmentReplaced extends Error {}

/**
 * Returns the error for a read or write that continues after the store was closed or its files were replaced.
 */
export function storeClosed(): JangadaError {
  return new JangadaError("not_ready", "the messages are being replaced or closed; try again");
}

export const OPEN_SEGMENTS_MAX = 48;
/** The topic bitmaps of all segments may use as much memory as the open indexes, but at least this much. */
const BITMAP_BYTES_MIN = 1024 * 1024;
/**
 * The size of the cache of decompressed chunks of messages. It can be small, because a chunk only has to last
 * until the same reader asks for its next page or topic. Chunks kept for longer would reach V8's old
 * generation, and cause full garbage collections.
 */
const PIECE_CACHE_BYTES = 1024 * 1024;
/** The size of the cache of uncompressed blocks, which is small for the same reason. */
const BLOCK_CACHE_BYTES = 1024 * 1024;

/**
 * Gets and stores the decompressed chunks of one segment file, keyed by their offset in the file. All
 * segments share the underlying cache.
 */
export interface PieceCache {
  readonly scheduler: Scheduler;
  get(offset: number): OpenPiece | undefined;
  set(offset: number, piece: OpenPiece): void;
}

/** A segment's open file and index, with a count of their readers. */
export class SegmentHandle {
  static #count = 0;
  /** Identifies this open file in caches. The path would not do, because a rewritten file takes it over. */
  readonly id = SegmentHandle.#count++;
  readonly path: string;
  readonly file: DiskFile;
  /** Reads from the segment file, and merges concurrent reads of nearby blocks into one system call. */
  readonly reads: SharedReads;
  readonly index: SegmentIndex;
  /** The memory that the segment's index uses, in bytes. */
  readonly indexBytes: number;
  readonly pieces: PieceCache | undefined;
  readonly #close: () => Promise<unknown>;
  #users = 0;
  #retired = false;
  #closed: Promise<unknown> | null = null;

  constructor(
    path: string,
    file: DiskFile,
    index: SegmentIndex,
    indexBytes: number,
    close: () => Promise<unknown>,
    pieces?: PieceCache,
  ) {
    this.pieces = pieces;
    this.path = path;
    this.file = file;
    this.reads = new SharedReads(file);
    this.index = index;
    this.indexBytes = indexBytes;
    this.#close = close;
  }

  async use<T>(work: (handle: SegmentHandle) => Promise<T>): Promise<T> {
    this.#users += 1;
    try {
      return await work(this);
    } finally {
      this.#users -= 1;
      this.#closeWhenUnused();
    }
  }

  get usable(): boolean {
    return this.#closed === null;
  }

  /** Closes the files after the last reader has finished. */
  retire(): void {
    this.#retired = true;
    this.#closeWhenUnused();
  }

  /** Waits until the files are closed, if closing has begun. Does not wait for readers to finish. */
  async closed(): Promise<void> {
    await this.#closed;
  }

  #closeWhenUnused(): void {
    if (!this.#retired || this.#users > 0 || this.#closed !== null) return;
    // Ignore errors on close. The file was only read or is already synced, so no data can be lost.
    this.#closed = this.#close().catch(() => undefined);
  }
}

export class SegmentCatalog implements StorePorts {
  readonly directory: string;
  readonly disk: Disk;
  readonly suspects: SuspectSegments;
  readonly scheduler: Scheduler;
  /** A counter that increases whenever segments are dropped. */
  version = 0;
  /** The sealed segments, oldest first. */
  sealed: SealedSegment[] = [];
  active: ActiveSegment | null = null;
  /** The verified, uncompressed blocks of which a reader has taken only a part. */
  readonly blocks = new ReadCache<string, Scratch>(BLOCK_CACHE_BYTES);
  /** The handles of open sealed segments by segment number, least recently used first. */
  readonly #open = new Map<number, Promise<SegmentHandle>>();
  readonly #opening = new Set<Promise<SegmentHandle>>();
  /**
   * The segments that are being, or have been, replaced by a compacted or repaired copy. A reader must not
   * open them, because the copy takes over one of their file names. Each promise resolves when the copy is in
   * place.
   */
  readonly #replaced = new WeakMap<SealedName, Promise<void>>();
  /** Numbers of the segments that were read since the last `sweep`. */
  readonly #used = new Set<number>();
  readonly #pieces = new ReadCache<string, OpenPiece>(PIECE_CACHE_BYTES);
  readonly #indexBytesMax: number;
  readonly #openMax: number;
  #openings = 0;
  #openIndexBytes = 0;
  #isClosed = false;

  /**
   * Creates an empty catalog. `indexBytesMax` limits the memory of the open segments' indexes. An index with
   * 100,000 topics uses about 5 MiB.
   */
  constructor(
    directory: string,
    disk: Disk,
    suspects: SuspectSegments,
    scheduler: Scheduler,
    indexBytesMax: number,
    openMax = OPEN_SEGMENTS_MAX,
  ) {
    this.#openMax = openMax;
    this.#indexBytesMax = indexBytesMax;
    this.scheduler = scheduler;
    this.suspects = suspects;
    this.directory = directory;
    this.disk = disk;
  }

  path(number: number, kind: "seg" | "idx" | "trims"): string {
    return `${this.directory}/${storeFileName(number, kind)}`;
  }

  /**
   * Returns the path under which a file is written before it is renamed into place. Recovery deletes such
   * files at startup.
   */
  temporaryPath(number: number, kind: "seg" | "idx"): string {
    return `${this.path(number, kind)}.tmp`;
  }

  /** Returns all segments, oldest first, including an active one that is still empty. */
  all(): Segment[] {
    return this.active === null ? [...this.sealed] : [...this.sealed, this.active];
  }

  /** Whether any file is damaged, or suspected to be. */
  get hasDamage(): boolean {
    const { numbers, miscounted, confirmed } = this.suspects;
    return numbers.size + miscounted.size > 0 || this.all().some((it) => isDamaged(it, confirmed));
  }

  /**
   * Keeps the memory of the topic bitmaps within its limit, however many segments there are. It halves the largest
   * bitmaps, oldest first. Readers then open more of those segments in vain.
   */
  fitBitmaps(): void {
    const bytesMax = Math.max(BITMAP_BYTES_MIN, this.#indexBytesMax);
    let total = 0;
    let largest = 0;
    for (const { marks } of this.sealed) {
      total += marks.bytes;
      largest = Math.max(largest, marks.bytes);
    }
    for (; total > bytesMax && largest > 1; largest /= 2) {
      for (const { marks } of this.sealed) {
        if (total <= bytesMax || marks.bytes < largest) continue;
        marks.halve();
        total -= marks.bytes;
      }
    }
  }

  /** Returns the segments that contain messages, oldest first. */
  filled(): Segment[] {
    return this.between(0, Number.POSITIVE_INFINITY);
  }

  /** Returns the segments with positions above `after` and up to `through`, oldest first. */
  between(after: number, through: number): Segment[] {
    const { sealed, active } = this;
    const found: Segment[] = sealed.slice(
      lowerBound(sealed.length, (i) => (sealed[i]?.lastPosition ?? 0) > after),
      lowerBound(sealed.length, (i) => (sealed[i]?.basePosition ?? 0) >= through),
    );
    if (active !== null && Math.min(active.lastPosition, through) > Math.max(active.basePosition, after))
      found.push(active);
    return found;
  }

  /**
   * Returns the oldest segment that ends above `position`. Throws `JangadaError` `not_ready` once the catalog
   * is closed.
   */
  firstAbove(position: number): Segment | null {
    // After `close`, the list of segments is empty. Throw instead of returning `null`, which a reader would
    // take to mean that retention has deleted the messages.
    if (this.#isClosed) throw storeClosed();
    const place = lowerBound(this.sealed.length, (i) => (this.sealed[i]?.lastPosition ?? 0) > position);
    const sealed = this.sealed[place];
    if (sealed !== undefined) return sealed;
    return this.active !== null && this.active.lastPosition > position ? this.active : null;
  }

  /** Returns the total size of all segments and their indexes on disk. */
  bytes(): number {
    let bytes = this.active?.bytes ?? 0;
    for (const segment of this.sealed) bytes += diskBytes(segment);
    return bytes;
  }

  /**
   * Opens the segment and runs `work`, which can keep reading even if the segment is dropped meanwhile.
   * Throws `JangadaError` `not_ready` if the catalog is closed before the segment is open, or
   * `SegmentReplaced` if a rewrite has replaced it.
   */
  async use<T>(segment: ActiveSegment | SealedName, work: (handle: SegmentHandle) => Promise<T>): Promise<T> {
    try {
      return await this.#use(segment, work);
    } catch (error) {
      this.suspects.note(segment.number, error);
      throw error;
    }
  }

  async #use<T>(
    segment: ActiveSegment | SealedName,
    work: (handle: SegmentHandle) => Promise<T>,
  ): Promise<T> {
    if (segment.kind === "active") return segment.handle.use(work);
    for (;;) {
      if (this.#replaced.has(segment)) {
        await this.#replaced.get(segment);
        throw new SegmentReplaced();
      }
      const opened = this.#open.get(segment.number) ?? this.#openSealed(segment);
      this.#open.delete(segment.number);
      this.#open.set(segment.number, opened);
      this.#used.add(segment.number);
      const handle = await opened;
      // Open the segment again if it was dropped from the cache of open files during the `await` above.
      if (!handle.usable) continue;
      const result = handle.use(work);
      this.#evict();
      return result;
    }
  }

  /** Removes sealed segments from the list. Reads in progress keep their files open. */
  drop(numbers: ReadonlySet<number>): void {
    this.#remove(numbers);
    this.version += 1;
  }

  /**
   * Durably replaces the adjacent segments in `run` with their rewritten copy. Reads in progress keep the old
   * files open, and new reads wait.
   */
  async replace(run: readonly SealedSegment[], copy: SealedSegment): Promise<void> {
    const { number } = copy;
    // Let readers finish opening segments before renaming the new files into place. A segment and its index
    // are two files, so a reader could otherwise get the old index together with the new segment.
    const renamed = Promise.allSettled(this.#opening).then(async () => {
      await this.disk.rename(this.temporaryPath(number, "seg"), this.path(number, "seg"));
      await this.disk.rename(this.temporaryPath(number, "idx"), this.path(number, "idx"));
      this.#remove(new Set(run.map((segment) => segment.number)));
      this.sealed = [...this.sealed, copy].sort((a, b) => a.number - b.number);
    });
    for (const segment of run) this.#replaced.set(segment, renamed);
    await renamed;
    await this.disk.syncDirectory(this.directory);
  }

  #remove(numbers: ReadonlySet<number>): void {
    this.sealed = this.sealed.filter((segment) => !numbers.has(segment.number));
    for (const number of numbers) this.reopen(number);
  }

  /** Discards the cached handle of a sealed segment, so that the next reader opens its files again. */
  reopen(number: number): void {
    const opened = this.#open.get(number);
    if (opened !== undefined) this.#retire(number, opened);
  }

  /** The bytes of memory used by the indexes of open segment files and by the caches of messages. */
  get cacheBytes(): number {
    return this.#openIndexBytes + this.#pieces.bytes + this.blocks.bytes;
  }

  /**
   * Frees what no reader has used since the previous call: it closes idle segment files, and evicts unused
   * data from the caches.
   */
  sweep(): void {
    for (const [number, opened] of this.#open) if (!this.#used.has(number)) this.#retire(number, opened);
    this.#used.clear();
    this.#pieces.sweep();
    this.blocks.sweep();
    this.fitBitmaps();
  }

  /**
   * Closes all segment files and empties the list of segments. A file that is being read stays open until its
   * last reader has finished.
   */
  async close(): Promise<void> {
    this.#isClosed = true;
    const handles = [...this.#open.values()];
    for (const [number, opened] of this.#open) this.#retire(number, opened);
    this.active?.handle.retire();
    await this.active?.handle.closed();
    for (const opened of handles) await (await opened.catch(() => null))?.closed();
    this.active = null;
    this.sealed = [];
  }

  #openSealed(segment: SealedName): Promise<SegmentHandle> {
    const opened = this.#openFiles(segment.number);
    this.#opening.add(opened);
    void opened.catch(() => this.#open.delete(segment.number)).then(() => this.#opening.delete(opened));
    return opened;
  }

  async #openFiles(number: number): Promise<SegmentHandle> {
    const index = await SealedIndex.open(this.disk, this.path(number, "idx"));
    if (index === null)
      throw storeCorrupt(this.path(number, "idx"), "the index is missing or has a wrong checksum");
    const path = this.path(number, "seg");
    const file = await this.disk.open(path, "read").catch(async (error: unknown) => {
      await index.close();
      throw error;
    });
    // Give this open file a unique id, under which its decompressed data is cached. The segment number would
    // not do: a compacted file keeps the number of the file it replaces, and would get that file's cached
    // data.
    const opening = this.#openings++;
    const close = (): Promise<unknown> => Promise.all([file.close(), index.close()]);
    const handle = new SegmentHandle(path, file, index, index.bytes, close, {
      scheduler: this.scheduler,
      get: (offset) => this.#pieces.get(`${opening} ${offset}`),
      set: (offset, piece) =>
        this.#pieces.set(`${opening} ${offset}`, piece, piece.content.buffer.byteLength),
    });
    if (this.#isClosed) {
      // The store was closed while this segment was being opened, so close the files again. They may be the
      // wrong ones, because installing a snapshot puts new files under the same names.
      handle.retire();
      throw storeClosed();
    }
    this.#openIndexBytes += index.bytes;
    return handle;
  }

  #evict(): void {
    for (const [number, opened] of this.#open) {
      if (this.#open.size <= this.#openMax && this.#openIndexBytes <= this.#indexBytesMax) return;
      if (this.#open.size === 1) return;
      this.#retire(number, opened);
    }
  }

  #retire(number: number, opened: Promise<SegmentHandle>): void {
    this.#open.delete(number);
    const retire = (handle: SegmentHandle): void => {
      this.#openIndexBytes -= handle.indexBytes;
      handle.retire();
    };
    opened.then(retire, () => undefined);
  }
}
