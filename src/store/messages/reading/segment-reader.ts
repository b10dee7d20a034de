/**
 * Reads by cursor: older messages from the segments, newer ones from memory. A few topics are read by index
 * and merged by position; many topics are read by scanning whole groups.
 */
import { JangadaError } from "../../../base/errors.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { ReadPage, ReadQuery } from "../../message-store.ts";
import { type BlockEntry, decodeBlock, decodeBlockEntry, type Scratch } from "../format/block.ts";
import { diskError } from "../format/segment-format.ts";
import { MESSAGE_OVERHEAD_BYTES, type RecentMessages } from "../memory/recent-messages.ts";
import type { TopicTable } from "../memory/topic-table.ts";
import {
  type Segment,
  type SegmentCatalog,
  type SegmentHandle,
  SegmentReplaced,
} from "../segments/segment-catalog.ts";
import { type BlockFile, openGroup, readBlocks, readSegmentBytes } from "./block-reader.ts";
import type { CompressedScan } from "./compressed-scan.ts";
import { pick, topicsByIndex } from "./index-lookup.ts";
import { type PageReadState, RecentReader, waitingTopics } from "./recent-reader.ts";

/**
 * The limit on the bytes fetched per disk read when a segment file is scanned sequentially. Messages that
 * were stored as one group are always read together, even if they exceed it.
 */
const GROUPS_BYTES = 512 * 1024;
/**
 * Messages read from disk are normally put in order by placing each in an array indexed by its stream
 * position. This is the maximum length of that array. Messages that span more positions, as happens only
 * after compaction, are ordered with an ordinary sort.
 */
const SLOTS_MAX = 8_192;
/**
 * A read with a wildcard filter first scans at least `LEG_MIN` stream positions, testing every message. If
 * that finds too few matches, it lists the matching topics and reads only those. It keeps scanning instead if
 * the list would have `LISTED_MAX` topics or more.
 */
const LEG_MIN = 4_096;
const LISTED_MAX = 4_096;
/**
 * The maximum number of attempts to read a page of messages. A read is repeated if retention removed messages
 * while it ran. Otherwise the page could omit those messages without reporting them as missed.
 */
const ATTEMPTS_MAX = 4;
/** Smaller blocks are not cached, which keeps the number of cache entries low. */
const CACHED_BLOCK_BYTES_MIN = 4_096;

export class SegmentReader {
  readonly #catalog: SegmentCatalog;
  readonly #table: TopicTable;
  readonly #recent: RecentMessages;
  readonly #inMemory: RecentReader;
  readonly #scan: CompressedScan;

  constructor(catalog: SegmentCatalog, table: TopicTable, recent: RecentMessages, scan: CompressedScan) {
    this.#scan = scan;
    this.#catalog = catalog;
    this.#table = table;
    this.#recent = recent;
    this.#inMemory = new RecentReader(table, recent);
  }

  readRecent(query: ReadQuery): ReadPage | null {
    if (this.#catalog.suspects.unlistedIn(query.after, query.through) !== undefined) return null;
    return this.#inMemory.read(query);
  }

  pageBytes({ topics, after, bytesMax }: ReadQuery): number {
    const waiting = waitingTopics(topics, this.#table, after);
    if (waiting === null) return bytesMax;
    let bytes = 0;
    for (const state of waiting) bytes += state.bytes + state.messages * MESSAGE_OVERHEAD_BYTES;
    return Math.min(bytes, bytesMax);
  }

  async read(query: ReadQuery): Promise<ReadPage> {
    for (let attempt = 1; ; attempt += 1) {
      const version = this.#version();
      try {
        const unlisted = this.#catalog.suspects.unlistedIn(query.after, query.through);
        const page = await this.#readOnce(
          unlisted === undefined ? query : { ...query, through: unlisted.after },
        );
        if (unlisted !== undefined && page.messages.length === 0) {
          this.#catalog.suspects.assertListed(query.after, query.through);
          // Read again, because the damaged range was repaired during the read.
          return await this.read(query);
        }
        if (version === this.#version() || attempt === ATTEMPTS_MAX) return page;
      } catch (error) {
        if (error instanceof JangadaError) throw error;
        if (version === this.#version() || attempt === ATTEMPTS_MAX)
          throw diskError(error, "reading messages");
      }
    }
  }

  #version(): number {
    return this.#catalog.version + this.#table.version;
  }

  async #readOnce(query: ReadQuery): Promise<ReadPage> {
    const { topics } = query;
    let reading = this.#inMemory.begin(query);
    const { through, page } = reading;
    let next = reading.start;
    // A read with a wildcard filter (`accepts`) can either test every message, or first list the matching
    // topics and read only those. Listing has to test every topic, which is wasteful if a short scan would
    // fill the page. So first scan `leg` messages, which costs about as much as listing would.
    for (let leg = Math.max(LEG_MIN, this.#table.size); "accepts" in topics; leg *= 2) {
      next = await this.#take(reading, next, Math.min(through, next + leg));
      if (next >= through || page.full) break;
      const waiting = await this.#table.accepted(this.#catalog.scheduler, topics.accepts, next, LISTED_MAX);
      if (waiting.length === LISTED_MAX) continue;
      reading = { ...reading, waiting };
      next = this.#inMemory.skip(waiting, next, through);
      break;
    }
    return page.finish(await this.#take(reading, next, through), reading.gap);
  }

  async #take(reading: PageReadState, after: number, through: number): Promise<number> {
    let next = after;
    while (next < through && !reading.page.full) {
      if (next + 1 >= this.#recent.firstPosition) next = this.#inMemory.take(reading, next, through);
      else next = await this.#takeDisk(reading, next, Math.min(through, this.#recent.firstPosition - 1));
    }
    return next;
  }

  async #takeDisk(reading: PageReadState, after: number, through: number): Promise<number> {
    const end = Math.min(through, newestPosition(reading));
    let next = after;
    while (next < through && !reading.page.full) {
      const segment = this.#catalog.firstAbove(next);
      if (next >= end || segment === null || segment.basePosition >= end) return through;
      const from = Math.max(next, segment.basePosition);
      const limit = Math.min(end, segment.lastPosition);
      if (!mayHave(segment, reading)) {
        next = limit;
        continue;
      }
      try {
        next = await this.#catalog.use(segment, (handle) =>
          this.#takeSegment(reading, segment, handle, from, limit),
        );
      } catch (error) {
        if (!(error instanceof SegmentReplaced)) throw error;
      }
    }
    return next;
  }

  #takeSegment(
    reading: PageReadState,
    segment: Segment,
    handle: SegmentHandle,
    after: number,
    through: number,
  ): Promise<number> {
    const ids = topicsByIndex(reading, segment, handle.index, after, through);
    if (ids !== null) return this.#takeTopics(reading, handle, ids, after, through);
    if (handle.index.isCompressed) return this.#scan.take(reading, segment, handle, after, through);
    return this.#takeGroups(reading, segment, handle, after, through);
  }

  /**
   * Reads a few topics from a segment through its index, fetching only as many blocks as the page can need.
   * Returns the position reached.
   */
  async #takeTopics(
    reading: PageReadState,
    handle: SegmentHandle,
    ids: readonly number[],
    after: number,
    through: number,
  ): Promise<number> {
    const { page } = reading;
    let next = after;
    while (next < through && !page.full) {
      let { blocks, horizon } = await pick(reading, handle.index, ids, next, through);
      const messages: StoredMessage[] = [];
      const from = next;
      const wanted = page.messagesLeft;
      await readBlocks(this.#cached(handle, horizon, wanted), blocks, (decode, { topicId }) => {
        const state = this.#table.get(topicId);
        if (state === undefined) return;
        const above = Math.max(from, reading.visibleAbove(topicId));
        const before = messages.length;
        decode(state.ref, above, horizon, (message) => messages.push(message), wanted);
        // The page has room for `wanted` more messages. If this topic's block has just supplied that many,
        // nothing newer than the last of them can get into the page. So decode the other blocks only up to
        // that position.
        horizon = messages[before + wanted - 1]?.position ?? horizon;
      });
      if (ids.length > 1) messages.sort((a, b) => a.position - b.position);
      next = horizon;
      for (const message of messages) {
        if (!page.add(message)) {
          next = message.position;
          break;
        }
      }
    }
    return next;
  }

  /**
   * Adds the block cache to a file, for a read of `wanted` messages up to the position `through`. A large
   * block is cached if that read takes only a part of it, because the reader usually comes back for the rest:
   * a worker takes 100 messages at a time, and a webhook one.
   */
  #cached({ id, path, reads, pieces, index }: SegmentHandle, through: number, wanted: number): BlockFile {
    const { blocks } = this.#catalog;
    const offer = ({ offset, length, messages, lastPosition }: BlockEntry, from: Scratch): void => {
      const heldBytes = from.bytes.buffer.byteLength;
      if (length < CACHED_BLOCK_BYTES_MIN || heldBytes > blocks.bytesMax) return;
      if (lastPosition > through || messages > wanted) blocks.set(`${id} ${offset}`, from, heldBytes);
    };
    const get = ({ offset, length }: BlockEntry): Scratch | undefined =>
      length < CACHED_BLOCK_BYTES_MIN ? undefined : blocks.get(`${id} ${offset}`);
    return { path, reads, pieces, index, cache: { get, offer } };
  }

  /**
   * Reads many topics from a segment by scanning whole groups in position order. Returns the position
   * reached.
   */
  async #takeGroups(
    reading: PageReadState,
    segment: Segment,
    handle: SegmentHandle,
    after: number,
    through: number,
  ): Promise<number> {
    const { index } = handle;
    let next = after;
    let group = index.groupAt(after + 1);
    while (next < through && !reading.page.full) {
      const count = index.groupCount;
      const end = segment.bytes;
      const endOf = (g: number): number => (g + 1 < count ? index.groupOffset(g + 1) : end);
      if (group >= count) return through;
      const start = index.groupOffset(group);
      let last = group;
      const needed = Math.min(count - 1, index.groupAt(through));
      while (last < needed && endOf(last + 1) - start <= GROUPS_BYTES) last += 1;
      const bytes = await readSegmentBytes(handle, start, endOf(last));
      for (let at = 0; group <= last && next < through && !reading.page.full; group += 1) {
        const { head, blocks } = openGroup(handle, bytes, at, start);
        next = this.#takeGroup(
          reading,
          bytes,
          blocks,
          head.firstPosition,
          next,
          Math.min(through, head.lastPosition),
        );
        at += head.bytes;
      }
    }
    return next;
  }

  #takeGroup(
    reading: PageReadState,
    bytes: Scratch,
    blocks: readonly number[],
    firstPosition: number,
    after: number,
    through: number,
  ): number {
    const span = through - firstPosition + 1;
    const isSparse = span > SLOTS_MAX;
    const slots: (StoredMessage | undefined)[] = isSparse ? [] : new Array(span);
    for (const at of blocks) {
      const { topicId } = decodeBlockEntry(bytes, at, 0);
      const above = Math.max(after, reading.visibleAbove(topicId));
      const state = above < through ? this.#table.get(topicId) : undefined;
      if (state === undefined) continue;
      decodeBlock(bytes, at, state.ref, above, through, (message) => {
        slots[isSparse ? slots.length : message.position - firstPosition] = message;
      });
    }
    if (isSparse) slots.sort((a, b) => (a?.position ?? 0) - (b?.position ?? 0));
    for (const message of slots) {
      if (message !== undefined && !reading.page.add(message)) return message.position;
    }
    return through;
  }
}

/** Returns a position after which the reader's topics have no message. */
function newestPosition({ waiting }: PageReadState): number {
  if (waiting === null) return Number.POSITIVE_INFINITY;
  return waiting.reduce((newest, { lastPosition }) => Math.max(newest, lastPosition), 0);
}

/**
 * Returns whether the segment may contain any of the reader's topics, based on their position ranges and the
 * segment's topic bitmap.
 */
function mayHave(segment: Segment, { waiting }: PageReadState): boolean {
  if (segment.kind === "active" || waiting === null) return true;
  return waiting.some(
    ({ ref, firstPosition, lastPosition }) =>
      lastPosition > segment.basePosition &&
      firstPosition <= segment.lastPosition &&
      segment.marks.mayHave(ref.id),
  );
}
