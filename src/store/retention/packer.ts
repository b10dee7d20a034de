/** Gathers the messages of many groups, and writes them to a copy as one packed group (piece.ts). */
import type { Scheduler } from "../../../common/scheduler.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import {
  BLOCK_HEADER_BYTES,
  decodeBlock,
  ROW_BYTES,
  type Scratch,
  VARINT_BYTES_MAX,
  writeVarint,
} from "../messages/block.js";
import { readBytes } from "../messages/block-reader.js";
import {
  contentBytesOf,
  DEFLATED_SHARE_MAX,
  deflate,
  encodePiece,
  HEADS_AT,
  isPiece,
  MESSAGE_PIECE,
  openPiece,
  PieceCursor,
  SAMPLE_BYTES,
  TIME_PIECE,
  unpack,
} from "../messages/piece.js";
import { RecordTable, TABLE_ROW_BYTES } from "../messages/record-table.js";
import { diskBytes, type SealedSegment, type SegmentHandle } from "../messages/segment-catalog.js";
import type { Copy } from "./copy.js";

const KIB = 1024;

export interface PackSizes {
  /**
   * The memory of a group's messages. A reader of one topic inflates a piece in each group, and so wants few groups. A reader of all
   * topics inflates a whole group at once, and so wants small ones.
   */
  readonly groupBytesMax: number;
  /** A piece ends with the first topic that ends beyond this. Smaller pieces compress less well. */
  readonly pieceBytes: number;
}

export const PACK_SIZES: PackSizes = { groupBytesMax: 12 * KIB * KIB, pieceBytes: 12 * KIB };
/** From this part of its limit on, a group ends once its topics have a third of a piece each. */
const GROUP_SHARE_MIN = 1 / 16;
const TOPICS_PER_PIECE = 3;
/** A piece ends within a topic before it is this many times its usual size. */
const PIECE_GROWTH_MAX = 2;
/** A reader steps over the messages that come before its own in a piece. */
const PIECE_MESSAGES_MAX = 512;
/** The least that a message adds to the heads of its piece. */
const HEAD_BYTES_MIN = 3;
const SAMPLES = 8;

/** The sound blocks or pieces of one group, by where each begins in `from`. */
export interface SourceGroup {
  readonly firstPosition: number;
  readonly from: Scratch;
  readonly blocks: readonly number[];
  /** It is as it was written, and none of its messages is dead. */
  readonly isWhole: boolean;
}

/** Changes the messages of these topics, whose names it has by their ids. */
export interface Edit {
  readonly topics: ReadonlyMap<number, string>;
  /** Returns `null` to leave the message out. */
  of(message: StoredMessage): StoredMessage | null;
}

/** False for large payloads that do not compress, such as pictures: packing would write them once more and gain nothing. */
export async function isWorthPacking(segment: SealedSegment, handle: SegmentHandle): Promise<boolean> {
  const bodyBytes = diskBytes(segment) - handle.index.blockCount * (BLOCK_HEADER_BYTES + ROW_BYTES);
  if (bodyBytes < diskBytes(segment) * DEFLATED_SHARE_MAX) return true;
  const step = Math.max(SAMPLE_BYTES, Math.ceil(segment.bytes / SAMPLES));
  let sampled = 0;
  let deflated = 0;
  for (let at = 0; at < segment.bytes; at += step) {
    const { bytes } = await readBytes(handle, at, Math.min(at + SAMPLE_BYTES, segment.bytes));
    sampled += bytes.length;
    deflated += deflate(bytes).length;
  }
  return deflated < sampled * DEFLATED_SHARE_MAX;
}

export class Packer {
  readonly #copy: Copy;
  readonly #sizes: PackSizes;
  readonly #scheduler: Scheduler;
  readonly #floorOf: (topicId: number) => number;
  readonly #edit: Edit | undefined;
  readonly #records: RecordTable;
  #topicIds = new Set<number>();
  #content = Buffer.alloc(0);

  /** Messages up to their topic's floor are left out. */
  constructor(
    copy: Copy,
    sizes: PackSizes,
    scheduler: Scheduler,
    floorOf: (topicId: number) => number,
    edit?: Edit,
  ) {
    this.#edit = edit;
    this.#copy = copy;
    this.#sizes = sizes;
    this.#scheduler = scheduler;
    this.#floorOf = floorOf;
    this.#records = new RecordTable(copy.basePosition, 0, 0);
  }

  /** Takes the groups in the order of their positions, and copies what it keeps of them. */
  async add(group: SourceGroup): Promise<void> {
    const { from, blocks } = group;
    const { groupBytesMax, pieceBytes } = this.#sizes;
    const bytesMin = groupBytesMax * GROUP_SHARE_MIN;
    const packedBytes = blocks.reduce((sum, at) => sum + packedBytesOf(from, at), 0);
    if (group.isWhole && this.#edit === undefined && packedBytes >= bytesMin) return this.#keep(group);
    if (this.#gatheredBytes + packedBytes > groupBytesMax) await this.finish();
    for (const at of blocks) {
      this.#gather(from, at);
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
    const isDense = this.#records.recordBytes * TOPICS_PER_PIECE >= this.#topicIds.size * pieceBytes;
    if (isDense && this.#gatheredBytes >= bytesMin) await this.finish();
  }

  /** Writes the gathered messages as a group. */
  async finish(): Promise<void> {
    const records = this.#records;
    const scheduler = this.#scheduler;
    if (records.count === 0) return;
    const byPosition = await records.byPosition(scheduler);
    this.#copy.endGroup(records.position(byPosition[0] ?? 0) - 1);
    await this.#copy.flush();
    for (let at = 0; at < byPosition.length; ) {
      at = this.#addTimes(byPosition, at);
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    for (let rows = await records.byTopic(byPosition, scheduler); rows.length > 0; ) {
      const count = this.#rowsOfPiece(rows);
      this.#addPiece(rows.subarray(0, count));
      rows = rows.subarray(count);
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    records.clear();
    this.#topicIds = new Set();
  }

  get #gatheredBytes(): number {
    return this.#records.recordBytes + this.#records.count * TABLE_ROW_BYTES;
  }

  /** Copies a packed group as it is, so that merging files compresses nothing again. */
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
      decodeBlock(from, at, topic, this.#floorOf(id), Number.POSITIVE_INFINITY, this.#take);
    }
    if (id !== MESSAGE_PIECE) return;
    for (const cursor = new PieceCursor(openPiece(from, at)); cursor.next(); ) {
      if (cursor.position <= this.#floorOf(cursor.topicId)) continue;
      const name = this.#edit?.topics.get(cursor.topicId);
      if (name === undefined) this.#records.addPacked(cursor);
      else this.#take(unpack(cursor, { id: cursor.topicId, name }));
      this.#topicIds.add(cursor.topicId);
    }
  }

  readonly #take = (message: StoredMessage): void => {
    const edited = this.#edit === undefined ? message : this.#edit.of(message);
    if (edited === null) return;
    this.#records.add(edited);
    this.#topicIds.add(message.topic.id);
  };

  /** Adds one piece of times, and gives the place in `rows` at which the next begins. */
  #addTimes(rows: Uint32Array, start: number): number {
    const records = this.#records;
    const { pieceBytes } = this.#sizes;
    const content = this.#room(pieceBytes + 2 * VARINT_BYTES_MAX);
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

  /** How many of these rows go into the next piece. */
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
    let roomBytes = HEADS_AT;
    for (const row of rows) {
      firstPosition = Math.min(firstPosition, records.position(row));
      lastPosition = Math.max(lastPosition, records.position(row));
      firstTimestampMs = Math.min(firstTimestampMs, records.timestampMs(row));
      newestTimestampMs = Math.max(newestTimestampMs, records.timestampMs(row));
      roomBytes += records.length(row) + 6 * VARINT_BYTES_MAX;
    }
    const bytes = this.#room(roomBytes);
    let at = HEADS_AT;
    let topicId = 0;
    for (let i = 0; i < rows.length; ) {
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
    bytes.writeUInt32LE(at - HEADS_AT, 0);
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
    const piece = encodePiece(head, content, [records.topicId(rows[0] ?? 0), topicId]);
    this.#copy.add(piece, { position: firstPosition, timestampMs: firstTimestampMs, content });
  }

  /** A block has one topic, contiguous offsets and no step back in time. */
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

  #room(bytes: number): Buffer {
    if (bytes > this.#content.length) this.#content = Buffer.allocUnsafeSlow(2 * bytes);
    return this.#content;
  }
}

/** The memory that the messages of a piece take in a table; 0 for times and for a block that is not packed. */
function packedBytesOf(from: Scratch, at: number): number {
  if (from.view.getUint32(at + 8, true) !== MESSAGE_PIECE) return 0;
  return contentBytesOf(from, at) + from.view.getUint32(at + 12, true) * TABLE_ROW_BYTES;
}
