/**
 * Holds many messages in memory for sorting: by topic before they are compressed, and back into stream order
 * after they are decompressed. They are stored in typed arrays outside the JavaScript heap, not as objects.
 */

import type { Scheduler } from "../../../../common/scheduler.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { encodedBytesMaxOf } from "./block.ts";
import { type EncodedRecord, encodePieceRecord, type PieceCursor } from "./piece.ts";
import { PublisherColumn } from "./publisher-column.ts";

/**
 * The memory per message in a `RecordTable`, excluding its record. The offset and the timestamp take 8 bytes
 * each. The topic id, position, record end, publisher and sort index take 4 bytes each.
 */
export const TABLE_ROW_BYTES = 36;
/** The number of 32-bit columns: the topic id, the position, the record's end and the publisher's offset. */
const WORDS = 4;
const DIGIT_BITS = 11;

/**
 * A batch of messages packed into typed arrays, so that it can be transferred between threads. The class
 * `RecordTable` produces this form and reads messages from it.
 */
export interface RecordColumns {
  readonly basePosition: number;
  readonly bytes: Uint8Array;
  readonly doubles: Float64Array;
  readonly words: Uint32Array;
  readonly publishers: Uint8Array;
}

export class RecordTable {
  count = 0;
  recordBytes = 0;
  publishers = new PublisherColumn();
  readonly #basePosition: number;
  #bytes: Buffer;
  #doubles: Float64Array;
  #words: Uint32Array;
  #highestPosition = 0;
  #highestTopicId = 0;

  /**
   * Creates a table with initial capacity for `messages` and `bytes`, which grows as needed. The distance of
   * each position from `basePosition` must fit in 32 bits.
   */
  constructor(basePosition: number, messages: number, bytes: number) {
    this.#basePosition = basePosition;
    this.#bytes = Buffer.allocUnsafeSlow(bytes);
    this.#doubles = new Float64Array(2 * messages);
    this.#words = new Uint32Array(WORDS * messages);
  }

  static of({ basePosition, bytes, doubles, words, publishers }: RecordColumns): RecordTable {
    const table = new RecordTable(basePosition, 0, 0);
    table.#bytes = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    table.#doubles = doubles;
    table.#words = words;
    table.publishers = new PublisherColumn(
      Buffer.from(publishers.buffer, publishers.byteOffset, publishers.length),
    );
    return table;
  }

  get columns(): RecordColumns {
    return {
      basePosition: this.#basePosition,
      bytes: this.#bytes,
      doubles: this.#doubles,
      words: this.#words,
      publishers: this.publishers.bytes,
    };
  }

  get memoryBytes(): number {
    return this.#bytes.length + this.publishers.bytes.length + (this.#doubles.length / 2) * TABLE_ROW_BYTES;
  }

  /** Adds a message. `publisherAt` is the offset of its publisher, if that is already in `publishers`. */
  add(message: StoredMessage, publisherAt = this.publishers.add(message.topic.id, message.publisher)): void {
    this.#reserve(encodedBytesMaxOf(message));
    this.recordBytes = encodePieceRecord(this.#bytes, this.recordBytes, message);
    this.#addRow(message.topic.id, message.position, message.offset, message.timestampMs, publisherAt);
  }

  /** Adds the message at which `cursor` stands in a compressed piece. Its bytes are copied, not decoded. */
  addEncoded(cursor: PieceCursor): void {
    const { topicId, position, offset, timestampMs, bytes, start, end } = cursor;
    this.#reserve(end - start);
    this.recordBytes += bytes.copy(this.#bytes, this.recordBytes, start, end);
    const publisherAt = this.publishers.addEncoded(
      topicId,
      bytes,
      cursor.publisherStart,
      cursor.publisherEnd,
    );
    this.#addRow(topicId, position, offset, timestampMs, publisherAt);
  }

  clear(): void {
    this.count = 0;
    this.recordBytes = 0;
    this.publishers.clear();
  }

  topicId(row: number): number {
    return this.#words[WORDS * row] ?? 0;
  }

  position(row: number): number {
    return this.#basePosition + (this.#words[WORDS * row + 1] ?? 0);
  }

  /** Returns the offset of a message's publisher in `publishers`. */
  publisherAt(row: number): number {
    return this.#words[WORDS * row + 3] ?? 0;
  }

  offset(row: number): number {
    return this.#doubles[2 * row] ?? 0;
  }

  timestampMs(row: number): number {
    return this.#doubles[2 * row + 1] ?? 0;
  }

  length(row: number): number {
    return this.#start(row + 1) - this.#start(row);
  }

  /**
   * Copies the encoded bytes of message number `row` into `to` at offset `at`. Returns the offset just after
   * them.
   */
  copyRecord(row: number, to: Buffer, at: number): number {
    return at + this.#bytes.copy(to, at, this.#start(row), this.#start(row + 1));
  }

  at(row: number): EncodedRecord {
    return {
      topicId: this.topicId(row),
      position: this.position(row),
      offset: this.offset(row),
      timestampMs: this.timestampMs(row),
      bytes: this.#bytes,
      start: this.#start(row),
      end: this.#start(row + 1),
      publisher: this.publishers.at(this.publisherAt(row)),
    };
  }

  /**
   * Returns the row numbers sorted by position. Duplicates are removed, because a repair may get the same
   * message from two sources.
   */
  async byPosition(scheduler: Scheduler): Promise<Uint32Array> {
    const all = new Uint32Array(this.count);
    for (let row = 0; row < all.length; row += 1) all[row] = row;
    const rows = await this.#sorted(all, 1, this.#highestPosition - this.#basePosition, scheduler);
    let count = 0;
    let previous = 0;
    for (let i = 0; i < rows.length; i += 1) {
      const row = rows[i] ?? 0;
      if (this.position(row) !== previous) rows[count++] = row;
      previous = this.position(row);
    }
    return rows.subarray(0, count);
  }

  /**
   * Sorts messages by topic id, keeping their order within each topic. Both `rows` and the result list the
   * messages by their indexes in this table. `rows` is overwritten.
   */
  byTopic(rows: Uint32Array, scheduler: Scheduler): Promise<Uint32Array> {
    return this.#sorted(rows, 0, this.#highestTopicId, scheduler);
  }

  /**
   * Sorts row numbers by topic id (`word` 0) or position (`word` 1). Uses a radix sort, because a comparison
   * sort would block the event loop for tens of milliseconds.
   */
  async #sorted(rows: Uint32Array, word: 0 | 1, highest: number, scheduler: Scheduler): Promise<Uint32Array> {
    let from: Uint32Array = rows;
    let to: Uint32Array = new Uint32Array(rows.length);
    for (let shift = 0; 2 ** shift <= highest; shift += DIGIT_BITS) {
      sortByDigit(this.#words.subarray(word), shift, from, to);
      [from, to] = [to, from];
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    return from;
  }

  #start(row: number): number {
    return row === 0 ? 0 : (this.#words[WORDS * (row - 1) + 2] ?? 0);
  }

  #addRow(topicId: number, position: number, offset: number, timestampMs: number, publisherAt: number): void {
    const row = this.count;
    this.#words[WORDS * row] = topicId;
    this.#words[WORDS * row + 1] = position - this.#basePosition;
    this.#words[WORDS * row + 2] = this.recordBytes;
    this.#words[WORDS * row + 3] = publisherAt;
    this.#doubles[2 * row] = offset;
    this.#doubles[2 * row + 1] = timestampMs;
    this.#highestPosition = Math.max(this.#highestPosition, position);
    this.#highestTopicId = Math.max(this.#highestTopicId, topicId);
    this.count += 1;
  }

  #reserve(bytes: number): void {
    if (this.recordBytes + bytes > this.#bytes.length) {
      const grown = Buffer.allocUnsafeSlow(Math.ceil(1.5 * (this.recordBytes + bytes)));
      this.#bytes.copy(grown, 0, 0, this.recordBytes);
      this.#bytes = grown;
    }
    if (2 * this.count < this.#doubles.length) return;
    const rows = Math.ceil(1.5 * this.count) + 64;
    const doubles = new Float64Array(2 * rows);
    const words = new Uint32Array(WORDS * rows);
    doubles.set(this.#doubles);
    words.set(this.#words);
    this.#doubles = doubles;
    this.#words = words;
  }
}

/**
 * Runs one stable pass of a radix sort, which copies the row numbers in `from` to `to` in sorted order. A
 * row's key is `words[WORDS * row]`. This pass compares the `DIGIT_BITS` bits of the key that start at bit
 * `shift`.
 */
function sortByDigit(words: Uint32Array, shift: number, from: Uint32Array, to: Uint32Array): void {
  const ends = new Uint32Array(2 ** DIGIT_BITS);
  const mask = ends.length - 1;
  for (let i = 0; i < from.length; i += 1) {
    const digit = ((words[WORDS * (from[i] ?? 0)] ?? 0) >>> shift) & mask;
    ends[digit] = (ends[digit] ?? 0) + 1;
  }
  for (let digit = 1; digit <= mask; digit += 1) ends[digit] = (ends[digit] ?? 0) + (ends[digit - 1] ?? 0);
  for (let i = from.length - 1; i >= 0; i -= 1) {
    const row = from[i] ?? 0;
    const digit = ((words[WORDS * row] ?? 0) >>> shift) & mask;
    const place = (ends[digit] ?? 0) - 1;
    ends[digit] = place;
    to[place] = row;
  }
}
