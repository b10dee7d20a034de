/**
 * Compresses messages while they are copied to a new segment file. It collects a long range of messages,
 * sorts them by topic, and writes them in separately compressed chunks. See piece.ts for the format.
 */

import type { Scheduler } from "../../../common/scheduler.ts";
import type { StoredMessage, TopicRef } from "../../state-machine/message.ts";
import { BLOCK_HEADER_BYTES, decodeBlock, ROW_BYTES, type Scratch } from "../messages/format/block.ts";
import {
  contentBytesOf,
  DEFLATED_RATIO_MAX,
  decodePieceRecord,
  deflate,
  encodePiece,
  HAS_RUNS,
  HEADS_AT,
  isPiece,
  MESSAGE_PIECE,
  openPiece,
  PieceCursor,
  RUNS_LENGTH_BYTES,
  SAMPLE_BYTES,
  TIME_PIECE,
} from "../messages/format/piece.ts";
import { NO_PUBLISHER } from "../messages/format/publisher-column.ts";
import { RecordTable, TABLE_ROW_BYTES } from "../messages/format/record-table.ts";
import { VARINT_BYTES_MAX, writeVarint } from "../messages/format/varints.ts";
import { readSegmentBytes } from "../messages/reading/block-reader.ts";
import { diskBytes, type SealedSegment, type SegmentHandle } from "../messages/segments/segment-catalog.ts";
import type { Copy } from "./copy.ts";

const KIB = 1024;

export interface CompressionSizes {
  /**
   * The maximum uncompressed size of a group: consecutive messages that are sorted by topic and then
   * compressed in chunks.
   *
   * Large groups suit a reader of one topic, which finds its messages in fewer chunks. Small groups suit a
   * reader of all topics, which has to decompress a whole group at once.
   */
  readonly groupBytesMax: number;
  /**
   * The target size of a piece, the unit of compression. A piece ends at the first topic boundary after this
   * many uncompressed bytes. Smaller pieces compress less well.
   */
  readonly pieceBytes: number;
}

/** Determines which messages are compressed together. */
export interface CompressedLayout {
  readonly compressionSizes: CompressionSizes;
  /**
   * The topic ids of each budget. A piece never mixes a budget's topics with others, because its size is divided
   * among its topics by their uncompressed bytes. A budget would otherwise pay for its neighbours, or they for it.
   */
  readonly budgets: readonly Uint32Array[];
}

export const COMPRESSION_SIZES: CompressionSizes = { groupBytesMax: 12 * KIB * KIB, pieceBytes: 12 * KIB };
/**
 * Messages are collected into a group, which is then sorted by topic and compressed in chunks. A group ends
 * at its maximum size, or earlier once both of these hold:
 * - It has reached `GROUP_RATIO_MIN` of the maximum size.
 * - It has at most `TOPICS_PER_PIECE` topics per chunk on average, so a reader of one topic decompresses
 *   little else.
 */
const GROUP_RATIO_MIN = 1 / 16;
const TOPICS_PER_PIECE = 3;
/**
 * The maximum size of a separately compressed chunk of messages, as a multiple of the target size
 * `pieceBytes`. A chunk normally ends between two topics, but at this size it ends within a topic.
 */
const PIECE_GROWTH_MAX = 2;
/**
 * The maximum number of messages that are compressed together as one chunk. A chunk can hold several topics
 * and is decoded from its start, so this limits how many other messages a reader of one topic must skip.
 */
const PIECE_MESSAGES_MAX = 512;
/**
 * The minimum bytes of metadata that each message adds to a chunk before compression: one varint each for its
 * position, timestamp and length.
 */
const HEAD_BYTES_MIN = 3;
const SAMPLES = 8;

/**
 * Consecutive messages to copy to a new segment file, still in their stored form. They are in the buffer
 * `from`, as blocks whose checksums have been verified. `blocks` has the offset of each block.
 */
export interface SourceGroup {
  readonly firstPosition: number;
  readonly from: Scratch;
  readonly blocks: readonly number[];
  /**
   * Whether these messages can be copied to the new segment file byte for byte, without being decoded. It is
   * false if a repair has reconstructed them, or if retention or a topic deletion has removed any of them.
   */
  readonly isWhole: boolean;
}

/**
 * Modifies or drops messages while a segment is being compressed, for example to erase the payloads of dead
 * letters. `topics` maps the ids of the affected topics to their names.
 */
export interface Edit {
  readonly topics: ReadonlyMap<number, string>;
  /** Returns the message to write in place of `message`, or `null` to omit it. */
  of(message: StoredMessage): StoredMessage | null;
}

/** Consecutive messages of a piece that have the same publisher. See `RecordTable.publisherAt`. */
interface PublisherRun {
  readonly publisherAt: number;
  messages: number;
}

/**
 * Estimates from samples whether compressing a segment saves space. Returns false for large incompressible
 * payloads such as images, which would be rewritten for no gain.
 */
export async function isWorthCompressing(segment: SealedSegment, handle: SegmentHandle): Promise<boolean> {
  const bodyBytes = diskBytes(segment) - handle.index.blockCount * (BLOCK_HEADER_BYTES + ROW_BYTES);
  if (bodyBytes < diskBytes(segment) * DEFLATED_RATIO_MAX) return true;
  const step = Math.max(SAMPLE_BYTES, Math.ceil(segment.bytes / SAMPLES));
  let sampled = 0;
  let deflated = 0;
  for (let at = 0; at < segment.bytes; at += step) {
    const { bytes } = await readSegmentBytes(handle, at, Math.min(at + SAMPLE_BYTES, segment.bytes));
    sampled += bytes.length;
    deflated += deflate(bytes).length;
  }
  return deflated < sampled * DEFLATED_RATIO_MAX;
}

export class SegmentCompressor {
  readonly #copy: Copy;
  readonly #sizes: CompressionSizes;
  /** The index of each topic's budget in `CompressedLayout.budgets`, by topic id. */
  readonly #budgetOf = new Map<number, number>();
  readonly #scheduler: Scheduler;
  readonly #floorOf: (topicId: number) => number;
  readonly #edit: Edit | undefined;
  readonly #records: RecordTable;
  #topicIds = new Set<number>();
  #content = Buffer.alloc(0);

  /**
   * Creates a compressor that writes to `copy`. It omits each topic's messages up to the position that
   * `floorOf` returns.
   */
  constructor(
    copy: Copy,
    layout: CompressedLayout,
    scheduler: Scheduler,
    floorOf: (topicId: number) => number,
    edit?: Edit,
  ) {
    this.#edit = edit;
    this.#copy = copy;
    this.#sizes = layout.compressionSizes;
    for (const [budget, ids] of layout.budgets.entries())
      for (const id of ids) this.#budgetOf.set(id, budget);
    this.#scheduler = scheduler;
    this.#floorOf = floorOf;
    this.#records = new RecordTable(copy.basePosition, 0, 0);
  }

  /**
   * Adds a group of messages from the old segment to the compressed copy. Groups must be added in stream
   * order. The data is copied, so the caller may reuse its buffer.
   */
  async add(group: SourceGroup): Promise<void> {
    const { from, blocks } = group;
    const { groupBytesMax, pieceBytes } = this.#sizes;
    const bytesMin = groupBytesMax * GROUP_RATIO_MIN;
    const decompressedBytes = blocks.reduce((sum, at) => sum + decompressedBytesOf(from, at), 0);
    if (group.isWhole && this.#edit === undefined && decompressedBytes >= bytesMin) return this.#keep(group);
    if (this.#gatheredBytes + decompressedBytes > groupBytesMax) await this.finish();
    for (const at of blocks) {
      this.#gather(from, at);
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
    const isDense = this.#records.recordBytes * TOPICS_PER_PIECE >= this.#topicIds.size * pieceBytes;
    if (isDense && this.#gatheredBytes >= bytesMin) await this.finish();
  }

  /** Compresses the collected messages and writes them as one group. */
  async finish(): Promise<void> {
    const records = this.#records;
    const scheduler = this.#scheduler;
    if (records.count === 0) return;
    const byPosition = await records.byPosition(scheduler);
    this.#copy.endGroup(records.position(byPosition[0] ?? 0) - 1);
    await this.#copy.flush();
    for (let at = 0; at < byPosition.length;) {
      at = this.#addTimes(byPosition, at);
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    for (let rows of await this.#splitByBudget(await records.byTopic(byPosition, scheduler))) {
      while (rows.length > 0) {
        const count = this.#rowsOfPiece(rows);
        this.#addPiece(rows.subarray(0, count));
        rows = rows.subarray(count);
        if (scheduler.isDue()) await scheduler.nextTurn();
      }
    }
    records.clear();
    this.#topicIds = new Set();
  }

  /** Splits rows into those of each budget and those without one, and keeps their order. */
  async #splitByBudget(rows: Uint32Array): Promise<Uint32Array[]> {
    if (this.#budgetOf.size === 0) return [rows];
    const parts = new Map<number | undefined, number[]>();
    await this.#scheduler.each(rows, (row) => {
      parts.getOrInsertComputed(this.#budgetOf.get(this.#records.topicId(row)), () => []).push(row);
    });
    return Array.from(parts.values(), (part) => Uint32Array.from(part));
  }

  get #gatheredBytes(): number {
    const { recordBytes, publishers, count } = this.#records;
    return recordBytes + publishers.usedBytes + count * TABLE_ROW_BYTES;
  }

  /**
   * Copies a group of already compressed messages to the new file byte for byte. This saves compressing them
   * again when files are merged.
   */
  async #keep({ firstPosition, from, blocks }: SourceGroup): Promise<void> {
    await this.finish();
    this.#copy.endGroup(firstPosition - 1);
    await this.#copy.flush();
    for (const at of blocks) {
      this.#copy.add(Buffer.from(from.bytes.subarray(at, at + from.view.getUint32(at, true))));
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
  }

  #gather(from: Scratch, at: number): void {
    const id = from.view.getUint32(at + 8, true);
    if (!isPiece(id)) {
      const topic = { id, name: this.#edit?.topics.get(id) ?? "" };
      if (this.#edit === undefined) this.#gatherUnedited(from, at, topic);
      else decodeBlock(from, at, topic, this.#floorOf(id), Number.POSITIVE_INFINITY, this.#take);
    }
    if (id !== MESSAGE_PIECE) return;
    for (const cursor = new PieceCursor(openPiece(from, at)); cursor.next();) {
      if (cursor.position <= this.#floorOf(cursor.topicId)) continue;
      const name = this.#edit?.topics.get(cursor.topicId);
      if (name === undefined) this.#records.addEncoded(cursor);
      else this.#take(decodePieceRecord(cursor, { id: cursor.topicId, name }));
      this.#topicIds.add(cursor.topicId);
    }
  }

  /**
   * Collects the messages of an uncompressed block, and copies their publishers without decoding them. A
   * fleet has about one block for each message, so decoding would slow compression by a quarter.
   */
  #gatherUnedited(from: Scratch, at: number, topic: TopicRef): void {
    const records = this.#records;
    let publisherAt = NO_PUBLISHER;
    const take = (message: StoredMessage): void => {
      records.add(message, publisherAt);
      this.#topicIds.add(topic.id);
    };
    decodeBlock(
      from,
      at,
      topic,
      this.#floorOf(topic.id),
      Number.POSITIVE_INFINITY,
      take,
      (bytes, start, end) => {
        publisherAt = records.publishers.addEncoded(topic.id, bytes, start, end);
        return null;
      },
    );
  }

  readonly #take = (message: StoredMessage): void => {
    const edited = this.#edit === undefined ? message : this.#edit.of(message);
    if (edited === null) return;
    this.#records.add(edited);
    this.#topicIds.add(message.topic.id);
  };

  /**
   * Writes one chunk of a compressed segment's lookup table from timestamps to positions. `rows` lists the
   * messages being compressed, in stream order, and the chunk starts at `rows[start]`. Returns the `start`
   * for the next chunk.
   */
  #addTimes(rows: Uint32Array, start: number): number {
    const records = this.#records;
    const { pieceBytes } = this.#sizes;
    const content = this.#contentBuffer(pieceBytes + 2 * VARINT_BYTES_MAX);
    const { position: firstPosition, timestampMs: firstTimestampMs } = records.at(rows[start] ?? 0);
    let lastPosition = firstPosition;
    let newestTimestampMs = firstTimestampMs;
    let next = start;
    let at = 0;
    let messages = 0;
    for (; next < rows.length && at < pieceBytes; next += 1) {
      const row = rows[next] ?? 0;
      if (next > start && records.timestampMs(row) <= newestTimestampMs) continue;
      at = writeVarint(content, at, records.position(row) - lastPosition);
      at = writeVarint(content, at, records.timestampMs(row) - newestTimestampMs);
      lastPosition = records.position(row);
      newestTimestampMs = records.timestampMs(row);
      messages += 1;
    }
    const head = {
      topicId: TIME_PIECE,
      messages,
      firstPosition,
      lastPosition,
      firstTimestampMs,
      newestTimestampMs,
    };
    this.#copy.add(encodePiece(head, content.subarray(0, at)));
    return next;
  }

  /**
   * Returns how many messages to compress together as the next chunk. `rows` has the indexes of the remaining
   * messages, sorted by topic, and the chunk is taken from its start.
   */
  #rowsOfPiece(rows: Uint32Array): number {
    const records = this.#records;
    const { pieceBytes } = this.#sizes;
    let bytes = records.length(rows[0] ?? 0);
    for (let count = 1; count < rows.length; count += 1) {
      const row = rows[count] ?? 0;
      if (bytes >= pieceBytes && records.topicId(row) !== records.topicId(rows[count - 1] ?? 0)) return count;
      bytes += records.length(row) + HEAD_BYTES_MIN;
      if (bytes > pieceBytes * PIECE_GROWTH_MAX || count === PIECE_MESSAGES_MAX) return count;
    }
    return rows.length;
  }

  #addPiece(rows: Uint32Array): void {
    const records = this.#records;
    let firstPosition = Number.POSITIVE_INFINITY;
    let firstTimestampMs = Number.POSITIVE_INFINITY;
    let lastPosition = 0;
    let newestTimestampMs = 0;
    const runs = this.#runsOf(rows);
    let contentBytesMax = HEADS_AT + RUNS_LENGTH_BYTES;
    for (const { publisherAt } of runs)
      contentBytesMax += VARINT_BYTES_MAX + records.publishers.sizeAt(publisherAt);
    for (const row of rows) {
      firstPosition = Math.min(firstPosition, records.position(row));
      lastPosition = Math.max(lastPosition, records.position(row));
      firstTimestampMs = Math.min(firstTimestampMs, records.timestampMs(row));
      newestTimestampMs = Math.max(newestTimestampMs, records.timestampMs(row));
      contentBytesMax += records.length(row) + 6 * VARINT_BYTES_MAX;
    }
    const bytes = this.#contentBuffer(contentBytesMax);
    let at = HEADS_AT;
    let topicId = 0;
    for (let i = 0; i < rows.length;) {
      const first = rows[i] ?? 0;
      const end = this.#endOfBlock(rows, i);
      at = writeVarint(bytes, at, records.topicId(first) - topicId);
      at = writeVarint(bytes, at, end - i);
      at = writeVarint(bytes, at, records.offset(first));
      topicId = records.topicId(first);
      for (let position = firstPosition, timestampMs = firstTimestampMs; i < end; i += 1) {
        const row = rows[i] ?? 0;
        at = writeVarint(bytes, at, records.position(row) - position);
        at = writeVarint(bytes, at, records.timestampMs(row) - timestampMs);
        at = writeVarint(bytes, at, records.length(row));
        position = records.position(row);
        timestampMs = records.timestampMs(row);
      }
    }
    bytes.writeUInt32LE(at - HEADS_AT + (runs.length > 0 ? HAS_RUNS : 0), 0);
    const headsEnd = at;
    if (runs.length > 0) at = this.#writeRuns(runs, bytes, at);
    const cuts = runs.length > 0 ? [headsEnd, at] : [];
    for (const row of rows) at = records.copyRecord(row, bytes, at);
    const content = bytes.subarray(0, at);
    const messages = rows.length;
    const head = {
      topicId: MESSAGE_PIECE,
      messages,
      firstPosition,
      lastPosition,
      firstTimestampMs,
      newestTimestampMs,
    };
    const piece = encodePiece(head, content, [records.topicId(rows[0] ?? 0), topicId], cuts);
    this.#copy.add(piece, { position: firstPosition, timestampMs: firstTimestampMs, content });
  }

  /** Splits the messages of a piece into runs with the same publisher. Returns none if no message has one. */
  #runsOf(rows: Uint32Array): readonly PublisherRun[] {
    const records = this.#records;
    const runs: PublisherRun[] = [];
    for (const row of rows) {
      const publisherAt = records.publisherAt(row);
      const last = runs.at(-1);
      if (last !== undefined && records.publishers.areEqual(last.publisherAt, publisherAt))
        last.messages += 1;
      else runs.push({ publisherAt, messages: 1 });
    }
    return runs.every(({ publisherAt }) => publisherAt === NO_PUBLISHER) ? [] : runs;
  }

  /** Writes a piece's runs, preceded by their size, at `start`. Returns the end offset. */
  #writeRuns(runs: readonly PublisherRun[], bytes: Buffer, start: number): number {
    let at = start + RUNS_LENGTH_BYTES;
    for (const { publisherAt, messages } of runs)
      at = this.#records.publishers.copy(publisherAt, bytes, writeVarint(bytes, at, messages));
    bytes.writeUInt32LE(at - start - RUNS_LENGTH_BYTES, start);
    return at;
  }

  /**
   * Finds how many messages from `rows[start]` on can be stored together as one block, and returns the index
   * after the last. They must have the same topic, consecutive offsets and non-decreasing timestamps.
   */
  #endOfBlock(rows: Uint32Array, start: number): number {
    const records = this.#records;
    for (let end = start + 1; end < rows.length; end += 1) {
      const before = rows[end - 1] ?? 0;
      const row = rows[end] ?? 0;
      const follows =
        records.topicId(row) === records.topicId(before) &&
        records.offset(row) === records.offset(before) + 1 &&
        records.timestampMs(row) >= records.timestampMs(before);
      if (!follows) return end;
    }
    return rows.length;
  }

  #contentBuffer(bytes: number): Buffer {
    if (bytes > this.#content.length) this.#content = Buffer.allocUnsafeSlow(2 * bytes);
    return this.#content;
  }
}

/**
 * Returns the memory needed to decompress the messages in the chunk at offset `at` of the buffer. Returns 0
 * if the chunk is an uncompressed block or contains only timestamps.
 */
function decompressedBytesOf(from: Scratch, at: number): number {
  if (from.view.getUint32(at + 8, true) !== MESSAGE_PIECE) return 0;
  return contentBytesOf(from, at) + from.view.getUint32(at + 12, true) * TABLE_ROW_BYTES;
}
