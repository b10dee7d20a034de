/**
 * Compresses the index of a compressed message file (segment).
 *
 * The index has a row for each block, which is a sequence of one topic's messages. The row points to the
 * compressed chunk of the file that contains the block. Its columns are:
 *
 *     topic id | chunk's offset | chunk's length | messages | payload bytes | first position |
 *     last minus first position | newest timestamp | non-payload bytes | block's share of the chunk's bytes
 *
 * Rows are deflated in pages, column by column. Each value is stored as its difference from the previous row,
 * in a signed varint. Neighbouring rows point to the same chunks, so most differences repeat and compress
 * well.
 */

import type { BlockEntry } from "./block.ts";
import { deflate, inflate } from "./piece.ts";
import { RecordReader, VARINT_BYTES_MAX, writeVarint } from "./varints.ts";

export const ROWS_PER_PAGE = 256;
/** The approximate size of one index row after compression. */
export const COMPRESSED_ROW_BYTES = 8;

const COLUMNS: readonly ((block: BlockEntry) => number)[] = [
  (block) => block.topicId,
  (block) => block.offset,
  (block) => block.length,
  (block) => block.messages,
  (block) => block.bytes,
  (block) => block.firstPosition,
  (block) => block.lastPosition - block.firstPosition,
  (block) => block.newestTimestampMs,
  (block) => (block.compressed?.recordBytes ?? 0) - block.bytes,
  (block) => block.compressed?.diskBytes ?? 0,
];

export function encodeRowPage(blocks: readonly BlockEntry[]): Buffer {
  const bytes = Buffer.allocUnsafe(blocks.length * COLUMNS.length * VARINT_BYTES_MAX);
  let at = 0;
  for (const column of COLUMNS) {
    let previous = 0;
    for (const block of blocks) {
      const step = column(block) - previous;
      at = writeVarint(bytes, at, step < 0 ? -2 * step - 1 : 2 * step);
      previous += step;
    }
  }
  // Copy the result, because zlib returns a view of a much larger buffer.
  return Buffer.from(deflate(bytes.subarray(0, at)));
}

export class RowPage {
  readonly #numbers: Float64Array;
  readonly #rows: number;

  private constructor(numbers: Float64Array, rows: number) {
    this.#numbers = numbers;
    this.#rows = rows;
  }

  /**
   * Decompresses a page of index rows. Returns `null` if the bytes are not a valid page with that number of
   * rows.
   */
  static decode(deflated: Buffer, rows: number): RowPage | null {
    const numbers = new Float64Array(rows * COLUMNS.length);
    const bytes = inflate(deflated, numbers.length * VARINT_BYTES_MAX);
    if (bytes === null || (bytes.at(-1) ?? 0) >= 0x80) return null;
    const reader = new RecordReader(bytes, 0, bytes.length);
    for (let at = 0; at < numbers.length;) {
      for (let value = 0, end = at + rows; at < end; at += 1) {
        if (reader.at === reader.end) return null;
        const isNegative = ((bytes[reader.at] ?? 0) & 1) === 1;
        value += isNegative ? -(reader.varint() + 1) / 2 : reader.varint() / 2;
        numbers[at] = value;
      }
    }
    return new RowPage(numbers, rows);
  }

  /**
   * Returns entry number `row` of this page of a segment's index. An entry locates one block of a topic's
   * messages in the segment file. `diskBytesOf` converts the block's compressed size into its disk usage,
   * including its share of the index file.
   */
  entry(row: number, diskBytesOf: (compressedBytes: number) => number): BlockEntry {
    const bytes = this.#at(4, row);
    const firstPosition = this.#at(5, row);
    return {
      topicId: this.#at(0, row),
      offset: this.#at(1, row),
      length: this.#at(2, row),
      messages: this.#at(3, row),
      bytes,
      firstPosition,
      lastPosition: firstPosition + this.#at(6, row),
      newestTimestampMs: this.#at(7, row),
      compressed: { recordBytes: bytes + this.#at(8, row), diskBytes: diskBytesOf(this.#at(9, row)) },
    };
  }

  #at(column: number, row: number): number {
    return this.#numbers[column * this.#rows + row] ?? 0;
  }
}
