/**
 * The index of one segment: each topic's summary and blocks, and the groups by position. `GrowingIndex`
 * serves the active segment and stores columns of numbers, to avoid an object for each block.
 */
import { lowerBound } from "../../../../common/search.ts";
import type { BlockEntry, GroupHead } from "./block.ts";

/** One topic's totals within a segment. */
export interface TopicSummary {
  readonly messages: number;
  /** The total payload bytes of the topic's messages in the segment. */
  readonly bytes: number;
  readonly firstPosition: number;
  readonly lastPosition: number;
  /**
   * The timestamp that retention compares with the topic's age limit, to see whether this segment has
   * anything to remove.
   *
   * In a compressed segment, it is that of the topic's oldest message. An uncompressed segment normally loses
   * messages in whole blocks, so there it is the time at which the topic's first block ends.
   */
  readonly firstTimestampMs: number;
  readonly newestTimestampMs: number;
  /**
   * The topic's share of a compressed segment's size on disk, including the index file. The shares of all
   * topics add up to the whole size. Not set for an uncompressed segment.
   */
  readonly diskBytes?: number | undefined;
}

export interface SegmentIndex {
  topicIds(): Iterable<number>;
  readonly isCompressed: boolean;
  readonly topicCount: number;
  readonly blockCount: number;
  /** Returns the number of messages and payload bytes of all topics in the segment. */
  totals(): Pick<TopicSummary, "messages" | "bytes">;
  summary(topicId: number): TopicSummary | undefined;
  /**
   * Returns the topic's blocks with messages above `after`, oldest first. Stops once they contain
   * `messagesMax` messages.
   */
  blocks(topicId: number, after: number, messagesMax: number): Promise<readonly BlockEntry[]>;
  readonly groupCount: number;
  /**
   * Finds where in the segment to start reading for the stream position `position`. A segment is stored as
   * numbered groups of consecutive messages. Returns the first group that ends at or after `position`, or
   * `groupCount` if there is none.
   */
  groupAt(position: number): number;
  groupFirst(group: number): number;
  groupOffset(group: number): number;
  /**
   * Loads the whole index into memory until `unload` is called. Use it before looking up many topics, to
   * avoid a disk read for each.
   */
  preload(): Promise<void>;
  unload(): void;
}

/**
 * The number of 32-bit words that a segment's in-memory index stores for each block of messages. They are the
 * block's file offset, length, message count and payload bytes, its last position minus its first, and a link
 * to the same topic's previous block (that block's number plus 1).
 */
const WORDS = 6;
/**
 * The base-2 logarithm of the number of values in a page. Pages of this size are returned to the operating
 * system when they are freed.
 */
const PAGE_BITS = 16;
const FIRST_LENGTH = 256;
const PAGE_MASK = 2 ** PAGE_BITS - 1;

/**
 * A growable array of numbers, stored in pages. A single array that doubles would leave as much garbage as it
 * holds, and up to half of it would be unused.
 */
class Column {
  readonly #pages: (Float64Array | Uint32Array)[] = [];
  readonly #Page: new (
    length: number,
  ) => Float64Array | Uint32Array;
  length = 0;

  constructor(Page: Float64ArrayConstructor | Uint32ArrayConstructor) {
    this.#Page = Page;
  }

  push(value: number): void {
    const number = this.length >>> PAGE_BITS;
    const page = this.#pages[number];
    if (page === undefined || page.length === (this.length & PAGE_MASK)) {
      const grown = new this.#Page(Math.min(PAGE_MASK + 1, Math.max(FIRST_LENGTH, 4 * this.length)));
      grown.set(page ?? []);
      this.#pages[number] = grown;
    }
    this.set(this.length++, value);
  }

  at(index: number): number {
    return this.#pages[index >>> PAGE_BITS]?.[index & PAGE_MASK] ?? 0;
  }

  set(index: number, value: number): void {
    const page = this.#pages[index >>> PAGE_BITS];
    if (page !== undefined) page[index & PAGE_MASK] = value;
  }
}

export class GrowingIndex implements SegmentIndex {
  isCompressed = false;
  /**
   * Maps a topic id to the start of its five values in `#topics`: first block, last block, messages, bytes
   * and first timestamp.
   */
  readonly #places = new Map<number, number>();
  readonly #topics = new Column(Float64Array);
  readonly #words = new Column(Uint32Array);
  readonly #lastPositions = new Column(Float64Array);
  readonly #newestTimes = new Column(Float64Array);
  /**
   * Two numbers for each block of a compressed segment: its size before compression, and its size on disk.
   * Empty for an uncompressed segment.
   */
  readonly #compressedSizes = new Column(Float64Array);
  readonly #groupFirst = new Column(Float64Array);
  readonly #groupOffset = new Column(Float64Array);
  readonly #totals = { messages: 0, bytes: 0 };
  #lastPosition = 0;

  get topicCount(): number {
    return this.#places.size;
  }

  get blockCount(): number {
    return this.#lastPositions.length;
  }

  get groupCount(): number {
    return this.#groupFirst.length;
  }

  totals(): Pick<TopicSummary, "messages" | "bytes"> {
    return this.#totals;
  }

  addGroup(group: GroupHead, offset: number): void {
    this.#groupFirst.push(group.firstPosition);
    this.#groupOffset.push(offset);
    this.#lastPosition = group.lastPosition;
  }

  addBlock(block: BlockEntry, firstTimestampMs = block.newestTimestampMs): void {
    const words = this.#words;
    const topics = this.#topics;
    const number = this.blockCount;
    const place = this.#places.get(block.topicId);
    words.push(block.offset);
    words.push(block.length);
    words.push(block.messages);
    words.push(block.bytes);
    words.push(block.lastPosition - block.firstPosition);
    words.push(place === undefined ? 0 : 1 + topics.at(place + 1));
    this.#lastPositions.push(block.lastPosition);
    this.#newestTimes.push(block.newestTimestampMs);
    if (block.compressed !== undefined) {
      this.isCompressed = true;
      // `#compressedSizes` must have two values for every block, so that it can be indexed by block number.
      // Placeholders for damaged blocks were added without sizes, so fill in zeros for them.
      while (this.#compressedSizes.length < 2 * number) this.#compressedSizes.push(0);
      this.#compressedSizes.push(block.compressed.recordBytes);
      this.#compressedSizes.push(block.compressed.diskBytes);
    }
    this.#totals.messages += block.messages;
    this.#totals.bytes += block.bytes;
    if (place === undefined) {
      this.#places.set(block.topicId, topics.length);
      topics.push(number);
      topics.push(number);
      topics.push(block.messages);
      topics.push(block.bytes);
      topics.push(firstTimestampMs);
      return;
    }
    topics.set(place + 1, number);
    topics.set(place + 2, topics.at(place + 2) + block.messages);
    topics.set(place + 3, topics.at(place + 3) + block.bytes);
  }

  topicIds(): Iterable<number> {
    return this.#places.keys();
  }

  summary(topicId: number): TopicSummary | undefined {
    const place = this.#places.get(topicId);
    if (place === undefined) return undefined;
    const first = this.#topics.at(place);
    const last = this.#topics.at(place + 1);
    return {
      messages: this.#topics.at(place + 2),
      bytes: this.#topics.at(place + 3),
      firstPosition: this.#firstPosition(first),
      lastPosition: this.#lastPositions.at(last),
      firstTimestampMs: this.#topics.at(place + 4),
      newestTimestampMs: this.#newestTimes.at(last),
    };
  }

  /**
   * Returns a topic's blocks with messages above `after`, oldest first. Searches backwards from the newest
   * block, because most readers are near it.
   */
  blocksAbove(topicId: number, after: number): BlockEntry[] {
    const blocks: BlockEntry[] = [];
    const place = this.#places.get(topicId);
    let block = place === undefined ? -1 : this.#topics.at(place + 1);
    while (block !== -1 && this.#lastPositions.at(block) > after) {
      blocks.push(this.#entry(topicId, block));
      block = this.#words.at(block * WORDS + 5) - 1;
    }
    return blocks.reverse();
  }

  blocks(topicId: number, after: number, messagesMax: number): Promise<readonly BlockEntry[]> {
    let messages = 0;
    return Promise.resolve(
      this.blocksAbove(topicId, after).filter((block) => {
        const isWanted = messages < messagesMax;
        messages += block.messages;
        return isWanted;
      }),
    );
  }

  groupAt(position: number): number {
    if (position > this.#lastPosition) return this.groupCount;
    return Math.max(0, lowerBound(this.groupCount, (i) => this.#groupFirst.at(i) > position) - 1);
  }

  groupFirst(group: number): number {
    return this.#groupFirst.at(group);
  }

  groupOffset(group: number): number {
    return this.#groupOffset.at(group);
  }

  preload(): Promise<void> {
    return Promise.resolve();
  }

  unload(): void {}

  #firstPosition(block: number): number {
    return this.#lastPositions.at(block) - this.#words.at(block * WORDS + 4);
  }

  #entry(topicId: number, block: number): BlockEntry {
    const at = block * WORDS;
    const words = this.#words;
    return {
      topicId,
      offset: words.at(at),
      length: words.at(at + 1),
      messages: words.at(at + 2),
      bytes: words.at(at + 3),
      firstPosition: this.#firstPosition(block),
      lastPosition: this.#lastPositions.at(block),
      newestTimestampMs: this.#newestTimes.at(block),
      compressed: this.isCompressed
        ? {
            recordBytes: this.#compressedSizes.at(2 * block),
            diskBytes: this.#compressedSizes.at(2 * block + 1),
          }
        : undefined,
    };
  }
}
