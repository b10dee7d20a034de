/**
 * The list of segments: the sealed ones, oldest first, and the active one. Keeps recently used sealed segments open, within limits
 * on descriptors and on index memory.
 */

import type { Disk, DiskFile } from "../../../common/disk.js";
import type { Scheduler } from "../../../common/scheduler.js";
import { lowerBound } from "../../../common/search.js";
import { JangadaError } from "../../base/errors.js";
import { UNKNOWN_TOPIC } from "../repairs.js";
import type { OpenPiece } from "./piece.js";
import { ReadCache } from "./read-cache.js";
import { TABLE_ROW_BYTES } from "./record-table.js";
import { SealedIndex } from "./sealed-index.js";
import { corrupt, storeFileName } from "./segment-format.js";
import type { GrowingIndex, SegmentIndex } from "./segment-index.js";
import { SharedReads } from "./shared-reads.js";
import type { Suspects } from "./suspects.js";

export interface StorePorts {
  readonly disk: Disk;
  readonly scheduler: Scheduler;
}

/** A segment that gets no more messages. */
export interface SealedSegment {
  readonly kind: "sealed";
  readonly number: number;
  /** The position before its first message. */
  readonly basePosition: number;
  readonly lastPosition: number;
  readonly bytes: number;
  readonly indexBytes: number;
  readonly isPacked: boolean;
  /** The rows of its index, and the memory that its messages would take: both bound a merge of packed segments. */
  readonly blocks: number;
  readonly unpackedBytes: number;
  /** Unknown until a rewrite has taken samples. */
  isWorthPacking?: boolean;
  readonly marks: TopicMarks;
  /** A topic last seen with visible messages here. Retention checks it first, to keep the segment without opening it. */
  witness: { readonly topicId: number; readonly lastPosition: number } | null;
  /** No rewrite is tried until it is repaired. */
  isDamaged?: boolean;
}

/** The segment that is being written. `bytes` and `lastPosition` cover the groups that are written and indexed. */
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
  const marks = new TopicMarks(index.topicIds(), index.topicCount);
  const totals = index.totals();
  const isDamaged = index.summary(UNKNOWN_TOPIC) !== undefined;
  return {
    kind: "sealed",
    number,
    basePosition,
    lastPosition,
    bytes,
    indexBytes,
    isPacked: index.isPacked,
    blocks: index.blockCount,
    unpackedBytes: totals.bytes + totals.messages * TABLE_ROW_BYTES,
    marks,
    witness: null,
    isDamaged,
  };
}

/** What it takes to open a sealed segment. */
type SealedName = Pick<SealedSegment, "kind" | "number">;

/** With the index, if that is on disk. */
export function diskBytes(segment: Segment): number {
  return segment.bytes + (segment.kind === "sealed" ? segment.indexBytes : 0);
}

/** A rewrite replaced the segment before it was open: the reader looks its position up again. */
export class SegmentReplaced extends Error {}

/** The error for a reader or writer that outlives the store's files. */
export function storeClosed(): JangadaError {
  return new JangadaError("not_ready", "the messages are being replaced or closed; try again");
}

const OPEN_SEGMENTS_MAX = 48;
/** For the next page, and the next topic of a pass. In a larger cache the pieces grow old, and cause full collections of the heap. */
const PIECE_CACHE_BYTES = 1024 * 1024;

/** A packed segment's part of the store's cache of inflated pieces, by their offsets. */
export interface PieceCache {
  readonly scheduler: Scheduler;
  get(offset: number): OpenPiece | undefined;
  set(offset: number, piece: OpenPiece): void;
}

/** A segment's open file and index, with a count of their readers. */
export class SegmentHandle {
  readonly path: string;
  readonly file: DiskFile;
  /** Coalesces the reads of single blocks. */
  readonly reads: SharedReads;
  readonly index: SegmentIndex;
  /** Bytes of memory that its index takes. */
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

  /** Waits for a close that has begun; does not wait for readers. */
  async closed(): Promise<void> {
    await this.#closed;
  }

  #closeWhenUnused(): void {
    if (!this.#retired || this.#users > 0 || this.#closed !== null) return;
    // A descriptor that was only read from, or synced before: closing it can lose nothing.
    this.#closed = this.#close().catch(() => undefined);
  }
}

export class SegmentCatalog implements StorePorts {
  readonly directory: string;
  readonly disk: Disk;
  readonly suspects: Suspects;
  readonly scheduler: Scheduler;
  /** Grows whenever a segment is dropped. */
  version = 0;
  /** Oldest first. */
  sealed: SealedSegment[] = [];
  active: ActiveSegment | null = null;
  /** By segment number, the least recently used first. */
  readonly #open = new Map<number, Promise<SegmentHandle>>();
  readonly #opening = new Set<Promise<SegmentHandle>>();
  /** Segments whose names may stand for other files, each with the end of its replacement. */
  readonly #replaced = new WeakMap<SealedName, Promise<void>>();
  /** Numbers of the segments that were read since the last `sweep`. */
  readonly #used = new Set<number>();
  readonly #pieces = new ReadCache<string, OpenPiece>(PIECE_CACHE_BYTES);
  readonly #indexBytesMax: number;
  #openings = 0;
  #openIndexBytes = 0;
  #isClosed = false;

  /** `indexBytesMax` bounds the indexes of open segments: a table of 100,000 topics takes about 5 MiB. */
  constructor(
    directory: string,
    disk: Disk,
    suspects: Suspects,
    scheduler: Scheduler,
    indexBytesMax: number,
  ) {
    this.#indexBytesMax = indexBytesMax;
    this.scheduler = scheduler;
    this.suspects = suspects;
    this.directory = directory;
    this.disk = disk;
  }

  path(number: number, kind: "seg" | "idx" | "trims"): string {
    return `${this.directory}/${storeFileName(number, kind)}`;
  }

  /** Recovery removes files with such names. */
  temporaryPath(number: number, kind: "seg" | "idx"): string {
    return `${this.path(number, kind)}.tmp`;
  }

  /** The segments with messages, oldest first. */
  filled(): Segment[] {
    return this.between(0, Number.POSITIVE_INFINITY);
  }

  /** The segments with positions above `after` and up to `through`, oldest first. */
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

  /** The oldest segment that reaches above `position`. Throws `JangadaError` `not_ready` once the catalog is closed. */
  firstAbove(position: number): Segment | null {
    // Otherwise a reader would mistake the empty catalog for dropped messages.
    if (this.#isClosed) throw storeClosed();
    const place = lowerBound(this.sealed.length, (i) => (this.sealed[i]?.lastPosition ?? 0) > position);
    const sealed = this.sealed[place];
    if (sealed !== undefined) return sealed;
    return this.active !== null && this.active.lastPosition > position ? this.active : null;
  }

  /** Bytes of all segments and their indexes. */
  bytes(): number {
    let bytes = this.active?.bytes ?? 0;
    for (const segment of this.sealed) bytes += diskBytes(segment);
    return bytes;
  }

  /**
   * Opens the segment for `work`, which may read from it until it is done even if the segment is dropped meanwhile. Throws `JangadaError`
   * `not_ready` when the catalog was closed before it was open, and `SegmentReplaced`.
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
      // The handle may have been evicted while this reader waited.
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

  /** Puts a run's copy in its place, durably. Reads in progress keep the old files open, and new ones wait. */
  async replace(run: readonly SealedSegment[], copy: SealedSegment): Promise<void> {
    const { number } = copy;
    // An opening that overlapped the renames could pair the old index with the new file.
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

  /** Makes the next reader open a sealed segment by its name again. */
  reopen(number: number): void {
    const opened = this.#open.get(number);
    if (opened !== undefined) this.#retire(number, opened);
  }

  /** The memory of open indexes and inflated pieces. */
  get cacheBytes(): number {
    return this.#openIndexBytes + this.#pieces.bytes;
  }

  /** Closes the segments, and drops the pieces, that have not been read since the last call. */
  sweep(): void {
    for (const [number, opened] of this.#open) if (!this.#used.has(number)) this.#retire(number, opened);
    this.#used.clear();
    this.#pieces.sweep();
  }

  /** Empties the catalog. Each file is closed after its last reader has finished. */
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
    if (index === null) throw corrupt(this.path(number, "idx"), "the index is missing or does not check");
    const path = this.path(number, "seg");
    const file = await this.disk.open(path, "read").catch(async (error: unknown) => {
      await index.close();
      throw error;
    });
    // A rewrite gives a number to another file, so pieces are kept by the opening.
    const opening = this.#openings++;
    const close = (): Promise<unknown> => Promise.all([file.close(), index.close()]);
    const handle = new SegmentHandle(path, file, index, index.bytes, close, {
      scheduler: this.scheduler,
      get: (offset) => this.#pieces.get(`${opening} ${offset}`),
      set: (offset, piece) =>
        this.#pieces.set(`${opening} ${offset}`, piece, piece.content.buffer.byteLength),
    });
    if (this.#isClosed) {
      // Another store's files may have these names by now.
      handle.retire();
      throw storeClosed();
    }
    this.#openIndexBytes += index.bytes;
    return handle;
  }

  #evict(): void {
    for (const [number, opened] of this.#open) {
      if (this.#open.size <= OPEN_SEGMENTS_MAX && this.#openIndexBytes <= this.#indexBytesMax) return;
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

/** For scattered ids: at most one bit in eight is set, at one to two bytes a topic. */
const BITS_PER_TOPIC = 8;

/** A bitmap of the topics in a sealed segment, so that readers can skip it unopened. It has false positives but no false negatives. */
export class TopicMarks {
  readonly #bits: Uint8Array;
  readonly #lowest: number = Number.POSITIVE_INFINITY;
  readonly #highest: number = 0;

  constructor(topicIds: Iterable<number>, count: number) {
    const ids = [...topicIds];
    for (const id of ids) {
      this.#lowest = Math.min(this.#lowest, id);
      this.#highest = Math.max(this.#highest, id);
    }
    // A fleet's ids are close together, and then one bit for each is exact.
    const bits = Math.min(count * BITS_PER_TOPIC, this.#highest - this.#lowest + 1);
    this.#bits = new Uint8Array(2 ** Math.ceil(Math.log2(Math.max(8, bits))) / 8);
    for (const id of ids) this.#bits[this.#byteOf(id)] = this.#byte(id) | (1 << (id & 7));
  }

  /** Bytes in memory. */
  get bytes(): number {
    return this.#bits.length;
  }

  mayHave(topicId: number): boolean {
    if (topicId < this.#lowest || topicId > this.#highest) return false;
    return (this.#byte(topicId) & (1 << (topicId & 7))) !== 0;
  }

  #byteOf(topicId: number): number {
    return (topicId >>> 3) & (this.#bits.length - 1);
  }

  #byte(topicId: number): number {
    return this.#bits[this.#byteOf(topicId)] ?? 0;
  }
}
