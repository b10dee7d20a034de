/**
 * Reads the index file of a finished segment, which tells where each topic's messages are in that segment.
 * Summaries, such as each topic's totals, are held in memory. The entries for individual blocks of messages
 * are read on demand. See sidecar.ts for the format.
 */

import { crc32 } from "node:zlib";
import { type Disk, type DiskFile, type Pace, readFully, unlessMissing } from "../../../../common/disk.ts";
import { lowerBound } from "../../../../common/search.ts";
import { type BlockEntry, ROW_BYTES, scratch } from "../format/block.ts";
import { COMPRESSED_ROW_BYTES, ROWS_PER_PAGE, RowPage } from "../format/compressed-rows.ts";
import { storeCorrupt } from "../format/segment-format.ts";
import type { SegmentIndex, TopicSummary } from "../format/segment-index.ts";
import {
  decodeRow,
  decodeSidecarHeader,
  GROUP_BYTES,
  isIntactSidecar,
  PAGE_BYTES,
  pageListOffset,
  rowsOffset,
  SIDECAR_HEADER_BYTES,
  type SidecarHeader,
  sidecarBytes,
  TOPIC_BYTES,
} from "../format/sidecar.ts";
import { SharedReads } from "./shared-reads.ts";

/** The maximum number of index rows fetched in one read. */
const ROWS_PER_READ = 512;
const PAGES_PER_READ = 64;

interface Topic extends TopicSummary {
  readonly firstRow: number;
  readonly rows: number;
}

interface Rows {
  readonly count: number;
  /** Decodes one of the fetched index rows. Throws `FatalError` `store_corrupt` if the row is damaged. */
  readonly entryAt: (row: number) => BlockEntry;
}

/**
 * Estimates the disk usage of some compressed messages: their `compressedBytes` plus their entries in the
 * index file. `rows` is the number of entries for their blocks, and `topics` the number of entries for their
 * topics.
 */
function listedBytes(compressedBytes: number, rows: number, topics: number): number {
  return compressedBytes + rows * COMPRESSED_ROW_BYTES + topics * TOPIC_BYTES;
}

export class SealedIndex implements SegmentIndex {
  readonly header: SidecarHeader;
  readonly #file: DiskFile;
  readonly #reads: SharedReads;
  readonly #path: string;
  readonly #view: DataView;
  #rows: Buffer | null = null;
  /**
   * Caches the most recently decompressed page of the index file. `#place` likewise remembers where in the
   * sorted list of topics the last lookup ended. Both help callers that visit all topics in order, because
   * each lookup then lands next to the previous one.
   */
  #page: { readonly number: number; readonly rows: RowPage } | null = null;
  #place = 0;
  /**
   * The factor that spreads a compressed file's shared overhead, such as headers, over its blocks of
   * messages. For example, if the blocks add up to 100 KB and the file with its index takes 110 KB, each
   * block's disk usage is reported as 1.1 times its size.
   */
  readonly #scale: number;

  private constructor(file: DiskFile, path: string, header: SidecarHeader, table: Buffer) {
    this.#file = file;
    this.#reads = new SharedReads(file);
    this.#path = path;
    this.header = header;
    this.#view = new DataView(table.buffer, table.byteOffset, table.byteLength);
    const listed = header.isCompressed ? listedBytes(this.#sum(28), header.blocks, header.topics) : 0;
    this.#scale = (header.segmentBytes + this.fileBytes) / Math.max(1, listed);
  }

  /**
   * Opens an index file. Returns `null` if it is missing, truncated or corrupt, in which case it has to be
   * rebuilt.
   */
  static async open(disk: Disk, path: string): Promise<SealedIndex | null> {
    const file = await unlessMissing(disk.open(path, "read"));
    if (file === null) return null;
    const index = await SealedIndex.#load(file, path).catch(async (error: unknown) => {
      await file.close();
      throw error;
    });
    if (index === null) await file.close();
    return index;
  }

  /** Opens an index file like `open`, and verifies all of its rows. */
  static async verified(disk: Disk, path: string, pace?: Pace): Promise<SealedIndex | null> {
    const index = await SealedIndex.open(disk, path);
    try {
      await index?.verify(pace);
      return index;
    } catch (error) {
      await index?.close();
      throw error;
    }
  }

  static async #load(file: DiskFile, path: string): Promise<SealedIndex | null> {
    const head = Buffer.alloc(SIDECAR_HEADER_BYTES);
    await readFully(file, head, 0);
    const header = decodeSidecarHeader(head);
    if (header === null || (await file.size()) !== sidecarBytes(header)) return null;
    const table = Buffer.allocUnsafeSlow(rowsOffset(header));
    await readFully(file, table, 0);
    return isIntactSidecar(table) ? new SealedIndex(file, path, header, table) : null;
  }

  /** The memory that the loaded index uses, in bytes. */
  get bytes(): number {
    return this.#view.byteLength;
  }

  /** The size of the index file, in bytes. */
  get fileBytes(): number {
    return sidecarBytes(this.header);
  }

  get isCompressed(): boolean {
    return this.header.isCompressed;
  }

  totals(): Pick<TopicSummary, "messages" | "bytes"> {
    return { messages: this.#sum(4), bytes: this.#sum(24) };
  }

  get topicCount(): number {
    return this.header.topics;
  }

  get blockCount(): number {
    return this.header.blocks;
  }

  get groupCount(): number {
    return this.header.groups;
  }

  *topicIds(): Iterable<number> {
    for (let i = 0; i < this.header.topics; i += 1) {
      this.#place = i;
      yield this.#topicId(i);
    }
  }

  summary(topicId: number): TopicSummary | undefined {
    return this.#topic(topicId);
  }

  async blocks(topicId: number, after: number, messagesMax: number): Promise<readonly BlockEntry[]> {
    const topic = this.#topic(topicId);
    const found: BlockEntry[] = [];
    if (topic === undefined || topic.lastPosition <= after) return found;
    let row = topic.firstPosition > after ? 0 : await this.#firstRowAbove(topic, after);
    let messages = 0;
    while (row < topic.rows && messages < messagesMax) {
      const { count, entryAt } = await this.#read(topic.firstRow + row, topic.rows - row, topic.rows);
      for (let i = 0; i < count && messages < messagesMax; i += 1) {
        const entry = entryAt(i);
        if (entry.topicId !== topicId) throw this.#damaged();
        if (entry.lastPosition <= after) continue;
        found.push(entry);
        messages += entry.messages;
      }
      row += count;
    }
    return found;
  }

  groupAt(position: number): number {
    if (position > this.header.lastPosition) return this.groupCount;
    const delta = position - this.header.basePosition;
    return Math.max(0, lowerBound(this.groupCount, (i) => this.#group(i, 0) > delta) - 1);
  }

  groupFirst(group: number): number {
    return this.header.basePosition + this.#group(group, 0);
  }

  groupOffset(group: number): number {
    return this.#group(group, 4);
  }

  async preload(): Promise<void> {
    this.#rows ??= await this.#bytesAt(0, this.header.rowsBytes);
  }

  unload(): void {
    this.#rows = null;
  }

  /** Verifies every row of the index. Rejects with `FatalError` `store_corrupt`. */
  async verify(pace?: Pace): Promise<void> {
    const { blocks } = this.header;
    await pace?.(this.bytes);
    if (this.isCompressed) return this.#verifyPages(pace);
    for (let row = 0; row < blocks; row += ROWS_PER_READ) {
      const { count, entryAt } = await this.#read(row, blocks - row);
      for (let i = 0; i < count; i += 1) entryAt(i);
      await pace?.(count * ROW_BYTES);
    }
  }

  close(): Promise<void> {
    return this.#file.close();
  }

  /**
   * Binary searches the topic's index rows on disk for the first block with messages above `after`. The
   * returned row may be up to `ROWS_PER_READ` before that block's row.
   */
  async #firstRowAbove(topic: Topic, after: number): Promise<number> {
    let low = 0;
    let high = topic.rows;
    while (high - low > ROWS_PER_READ) {
      const middle = (low + high) >>> 1;
      const row = await this.#read(topic.firstRow + middle, 1);
      if (row.entryAt(0).lastPosition > after) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  /**
   * Reads up to `wanted` rows of the index file, starting at row number `row`. Each row gives the location
   * and disk usage of one block of a topic's messages. Returns fewer rows if they do not fit in one read.
   *
   * `topicRows` is the topic's total number of rows. It serves only to spread the topic's index overhead
   * evenly over the reported disk usages.
   */
  async #read(row: number, wanted: number, topicRows = 1): Promise<Rows> {
    if (row + wanted > this.header.blocks) throw this.#damaged();
    if (this.isCompressed) {
      const page = await this.#pageOf(Math.floor(row / ROWS_PER_PAGE));
      const first = row % ROWS_PER_PAGE;
      const diskBytesOf = (compressedBytes: number): number =>
        this.#scale * listedBytes(compressedBytes, 1, 1 / topicRows);
      return {
        count: Math.min(wanted, ROWS_PER_PAGE - first),
        entryAt: (i) => page.entry(first + i, diskBytesOf),
      };
    }
    const count = Math.min(wanted, ROWS_PER_READ);
    const { view } = scratch(await this.#bytesAt(row * ROW_BYTES, count * ROW_BYTES));
    const entryAt = (i: number): BlockEntry => {
      const entry = decodeRow(view, i * ROW_BYTES, this.header.basePosition);
      if (entry === null) throw this.#damaged();
      return entry;
    };
    return { count, entryAt };
  }

  async #pageOf(number: number): Promise<RowPage> {
    if (this.#page?.number === number) return this.#page.rows;
    const count = Math.min(ROWS_PER_PAGE, this.header.blocks - number * ROWS_PER_PAGE);
    const rows = RowPage.decode(await this.#checkedPage(number), count);
    if (rows === null) throw this.#damaged();
    this.#page = { number, rows };
    return rows;
  }

  async #checkedPage(number: number): Promise<Buffer> {
    const at = pageListOffset(this.header) + number * PAGE_BYTES;
    const start = number === 0 ? 0 : this.#view.getUint32(at - PAGE_BYTES, true);
    const bytes = await this.#bytesAt(start, this.#view.getUint32(at, true) - start);
    if (crc32(bytes) !== this.#view.getUint32(at + 4, true)) throw this.#damaged();
    return bytes;
  }

  async #verifyPages(pace?: Pace): Promise<void> {
    const count = Math.ceil(this.header.blocks / ROWS_PER_PAGE);
    for (let first = 0; first < count; first += PAGES_PER_READ) {
      const length = Math.min(PAGES_PER_READ, count - first);
      const pages = await Promise.all(Array.from({ length }, (_, i) => this.#checkedPage(first + i)));
      await pace?.(pages.reduce((sum, page) => sum + page.length, 0));
    }
  }

  /**
   * Reads bytes from the rows section of the index file. `offset` is relative to the start of that section.
   */
  async #bytesAt(offset: number, length: number): Promise<Buffer> {
    if (length < 0 || offset + length > this.header.rowsBytes) throw this.#damaged();
    const bytes =
      this.#rows?.subarray(offset, offset + length) ??
      (await this.#reads.read(rowsOffset(this.header) + offset, length));
    if (bytes.length !== length) throw this.#damaged();
    return bytes;
  }

  #damaged(): Error {
    return storeCorrupt(
      this.#path,
      "the index is damaged (remove this index file and start the node, which rebuilds it)",
    );
  }

  #topicId(place: number): number {
    return this.#view.getUint32(SIDECAR_HEADER_BYTES + place * TOPIC_BYTES, true);
  }

  #topic(topicId: number): Topic | undefined {
    const isNext = this.#place < this.header.topics && this.#topicId(this.#place) === topicId;
    const place = isNext ? this.#place : lowerBound(this.header.topics, (i) => this.#topicId(i) >= topicId);
    if (place >= this.header.topics || this.#topicId(place) !== topicId) return undefined;
    const at = SIDECAR_HEADER_BYTES + place * TOPIC_BYTES;
    const view = this.#view;
    return {
      messages: view.getUint32(at + 4, true),
      firstRow: view.getUint32(at + 8, true),
      rows: view.getUint32(at + 12, true),
      firstPosition: this.header.basePosition + view.getUint32(at + 16, true),
      lastPosition: this.header.basePosition + view.getUint32(at + 20, true),
      bytes: view.getUint32(at + 24, true),
      firstTimestampMs: view.getFloat64(at + 32, true),
      newestTimestampMs: view.getFloat64(at + 40, true),
      diskBytes: this.isCompressed
        ? this.#scale * listedBytes(view.getUint32(at + 28, true), view.getUint32(at + 12, true), 1)
        : undefined,
    };
  }

  /** Returns the sum of a 32-bit field over all topic entries. `field` is its byte offset within an entry. */
  #sum(field: number): number {
    let sum = 0;
    for (let i = 0; i < this.header.topics; i += 1)
      sum += this.#view.getUint32(SIDECAR_HEADER_BYTES + i * TOPIC_BYTES + field, true);
    return sum;
  }

  #group(group: number, field: 0 | 4): number {
    const at = SIDECAR_HEADER_BYTES + this.header.topics * TOPIC_BYTES + group * GROUP_BYTES;
    return this.#view.getUint32(at + field, true);
  }
}
