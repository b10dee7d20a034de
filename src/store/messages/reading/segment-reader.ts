/**
 * Reads by cursor: older messages from the segments, newer ones from memory. A few topics are read by index
 * and merged by position; many topics are read by scanning whole groups.
 */
import { JangadaError } from "../../../base/errors.js";
import type { StoredMessage } from "../../../state-machine/message.js";
import type { ReadPage, ReadQuery } from "../../message-store.js";
import { type BlockEntry, decodeBlock, decodeBlockEntry, type Scratch } from "../format/block.js";
import { diskError } from "../format/segment-format.js";
import type { SegmentIndex } from "../format/segment-index.js";
import { MESSAGE_OVERHEAD_BYTES, type RecentMessages } from "../memory/recent-messages.js";
import type { TopicTable } from "../memory/topic-table.js";
import {
  type Segment,
  type SegmentCatalog,
  type SegmentHandle,
  SegmentReplaced,
} from "../segments/segment-catalog.js";
import { type BlockFile, openGroup, readBlocks, readSegmentBytes } from "./block-reader.js";
import type { CompressedScan } from "./compressed-scan.js";
import { NOTHING_VISIBLE, type PageReadState, RecentReader, waitingTopics } from "./recent-reader.js";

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
    let next = after;
    while (next < through && !reading.page.full) {
      const segment = this.#catalog.firstAbove(next);
      if (segment === null || segment.basePosition >= through) return through;
      const from = Math.max(next, segment.basePosition);
      const limit = Math.min(through, segment.lastPosition);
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

/*
 * The functions below decide how to read a segment: by scanning it, or by looking up topics in its index. In
 * the second case they also select the blocks to fetch.
 */

/**
 * A wildcard read uses a segment's index, instead of scanning the segment, if at most `TOPICS_BY_INDEX_MAX`
 * topics match. A segment with more than `TOPICS_TRIED_MAX` topics is scanned without counting the matches.
 */
const TOPICS_BY_INDEX_MAX = 16;
const TOPICS_TRIED_MAX = 2_048;
/**
 * The estimated cost of fetching one block through a segment's index, as the number of messages that a
 * sequential scan covers in the same time. Used to choose between the two ways of reading.
 */
const OTHERS_PER_READ = 64;
/**
 * The estimated cost of fetching one block through a segment's index, as the number of bytes that a
 * sequential scan covers in the same time. Used to choose between the two ways of reading when messages are
 * large.
 */
const BYTES_PER_READ = 16 * 1024;
/**
 * Looking up one topic in a compressed segment takes about as long as scanning this many messages
 * sequentially. A lookup is slow because it decompresses parts of both the index and the segment, and is
 * repeated for every page of results.
 */
const OTHERS_PER_COMPRESSED_TOPIC = 512;

/**
 * Decides how to read the queried topics from a segment. Returns their ids if each should be looked up in the
 * segment's index, or `null` if scanning all messages is faster.
 */
function topicsByIndex(
  { waiting, page, visibleAbove: visible }: PageReadState,
  segment: Segment,
  index: SegmentIndex,
  after: number,
  through: number,
): readonly number[] | null {
  const ids: number[] = [];
  if (waiting === null) {
    if (index.topicCount > TOPICS_TRIED_MAX) return null;
    for (const id of index.topicIds()) {
      if (visible(id) === NOTHING_VISIBLE || (index.summary(id)?.lastPosition ?? 0) <= after) continue;
      if (ids.push(id) > TOPICS_BY_INDEX_MAX && !hasLargeBlocks(segment, index)) return null;
    }
    return ids.length <= TOPICS_BY_INDEX_MAX || savesBytes(segment, index, ids, page) ? ids : null;
  }
  let reads = 0;
  for (const { ref } of waiting) {
    const summary = index.summary(ref.id);
    if (summary === undefined || summary.lastPosition <= after || summary.firstPosition > through) continue;
    ids.push(ref.id);
    reads += 1 + summary.messages;
  }
  const lookups = index.isCompressed ? ids.length * Math.ceil(reads / page.messagesLeft) : 0;
  const cost = Math.max(reads * OTHERS_PER_READ, lookups * OTHERS_PER_COMPRESSED_TOPIC);
  const isCheaper = cost < scannedPositions(segment, index, after, through);
  return ids.length <= TOPICS_BY_INDEX_MAX || isCheaper || savesBytes(segment, index, ids, page) ? ids : null;
}

/**
 * Returns the number of positions that a scan of a range reads. It reads whole groups, and a burst's group is far larger
 * than a short range. The groups of a compressed segment are cached instead.
 */
function scannedPositions(segment: Segment, index: SegmentIndex, after: number, through: number): number {
  const [first, end] = [index.groupAt(after + 1), index.groupAt(through) + 1];
  if (index.isCompressed || first >= index.groupCount) return through - after;
  return (
    (end < index.groupCount ? index.groupFirst(end) : segment.lastPosition + 1) - index.groupFirst(first)
  );
}

function hasLargeBlocks({ bytes }: Segment, { blockCount }: SegmentIndex): boolean {
  return bytes > blockCount * BYTES_PER_READ;
}

/**
 * Returns whether looking up the topics `ids` in the segment's index is cheaper than scanning the file. It
 * compares the cost of the lookups with the bytes of other topics that they avoid reading. This only pays off
 * in a segment with large messages.
 */
function savesBytes(
  segment: Segment,
  index: SegmentIndex,
  ids: readonly number[],
  page: PageReadState["page"],
): boolean {
  if (!hasLargeBlocks(segment, index)) return false;
  let messages = 0;
  let bytes = 0;
  for (const id of ids) {
    const summary = index.summary(id);
    messages += summary?.messages ?? 0;
    bytes += summary?.bytes ?? 0;
  }
  const pages = Math.ceil(Math.max(messages / page.messagesLeft, bytes / page.bytesLeft));
  const reads = Math.min(messages, index.blockCount) + ids.length * pages;
  return reads * BYTES_PER_READ < segment.bytes - bytes;
}

/**
 * Selects the stored blocks to read for one page of messages from the topics `ids`, sorted by file offset.
 *
 * The caller asks for the positions above `after` and up to `through`, which may be more than a page holds.
 * The blocks are complete only up to the returned position `horizon`. That always includes the first
 * requested message, if there is one.
 */
async function pick(
  reading: PageReadState,
  index: SegmentIndex,
  ids: readonly number[],
  after: number,
  through: number,
): Promise<{ readonly blocks: BlockEntry[]; readonly horizon: number }> {
  const { messagesLeft, bytesLeft } = reading.page;
  let horizon = through;
  const found: BlockEntry[] = [];
  for (const id of ids) {
    const list = await index.blocks(id, Math.max(after, reading.visibleAbove(id)), messagesLeft);
    let messages = 0;
    for (const block of list) {
      messages += block.messages;
      found.push(block);
    }
    if (messages >= messagesLeft) horizon = Math.min(horizon, list.at(-1)?.lastPosition ?? horizon);
  }
  if (ids.length > 1) found.sort((a, b) => a.firstPosition - b.firstPosition);
  let messages = 0;
  let bytes = 0;
  let count = 0;
  for (const block of found) {
    if (block.firstPosition > horizon) break;
    if (messages >= messagesLeft || bytes >= bytesLeft) {
      horizon = Math.min(horizon, block.firstPosition - 1);
      break;
    }
    count += 1;
    // Do not count this block when estimating whether enough blocks are selected to fill the page. It starts
    // at or before the reader's cursor `after`, so it may contribute only a few new messages.
    if (block.firstPosition <= after) continue;
    messages += block.messages;
    // Count the block's full size against the page's byte limit. The limit includes message properties, which
    // `block.bytes` omits.
    bytes += block.compressed?.recordBytes ?? block.length;
  }
  const blocks = found.slice(0, count).sort((a, b) => a.offset - b.offset);
  return { blocks, horizon };
}
