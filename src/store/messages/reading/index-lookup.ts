/**
 * Decides how to read a segment: by scanning it, or by looking up topics in its index. In the second case, it also
 * selects the blocks to fetch.
 */
import type { BlockEntry } from "../format/block.ts";
import type { SegmentIndex, TopicSummary } from "../format/segment-index.ts";
import type { Segment } from "../segments/segment-catalog.ts";
import { NOTHING_VISIBLE, type PageReadState } from "./recent-reader.ts";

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
const OTHERS_PER_READ = 16;
/** The number of topics that are looked up together, so that their reads of the index file are merged. */
const LOOKUPS_AT_ONCE = 128;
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
/** Like `OTHERS_PER_READ`, for a compressed segment. */
const OTHERS_PER_COMPRESSED_READ = 64;

/**
 * Decides how to read the queried topics from a segment. Returns their ids if each should be looked up in the
 * segment's index, or `null` if scanning all messages is faster.
 */
export function topicsByIndex(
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
  let rows = 0;
  let reads = 0;
  for (const { ref } of waiting) {
    const summary = index.summary(ref.id);
    if (summary === undefined || summary.lastPosition <= after || summary.firstPosition > through) continue;
    ids.push(ref.id);
    rows += 1 + summary.messages;
    reads += 1 + messagesBetween(summary, after, through);
  }
  const cost = index.isCompressed
    ? Math.max(
        rows * OTHERS_PER_COMPRESSED_READ,
        ids.length * Math.ceil(rows / page.messagesLeft) * OTHERS_PER_COMPRESSED_TOPIC,
      )
    : rows + reads * OTHERS_PER_READ;
  const isCheaper = cost < scannedPositions(segment, index, after, through);
  return ids.length <= TOPICS_BY_INDEX_MAX || isCheaper || savesBytes(segment, index, ids, page) ? ids : null;
}

/** Estimates how many of a topic's messages in a segment lie in a range, assuming that they are evenly spread. */
function messagesBetween(
  { messages, firstPosition, lastPosition }: TopicSummary,
  after: number,
  through: number,
): number {
  const covered = Math.min(through, lastPosition) - Math.max(after, firstPosition - 1);
  return Math.ceil((messages * covered) / (lastPosition - firstPosition + 1));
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
export async function pick(
  reading: PageReadState,
  index: SegmentIndex,
  ids: readonly number[],
  after: number,
  through: number,
): Promise<{ readonly blocks: BlockEntry[]; readonly horizon: number }> {
  const { messagesLeft, bytesLeft } = reading.page;
  let horizon = through;
  const found: BlockEntry[] = [];
  const blocksOf = (id: number): Promise<readonly BlockEntry[]> =>
    index.blocks(id, Math.max(after, reading.visibleAbove(id)), messagesLeft);
  // A compressed index keeps only one page decompressed, which serves lookups best one after another.
  const atOnce = index.isCompressed ? 1 : LOOKUPS_AT_ONCE;
  for (let first = 0; first < ids.length; first += atOnce) {
    for (const list of await Promise.all(ids.slice(first, first + atOnce).map(blocksOf))) {
      let messages = 0;
      for (const block of list) {
        messages += block.messages;
        if (block.firstPosition <= horizon) found.push(block);
      }
      if (messages >= messagesLeft) horizon = Math.min(horizon, list.at(-1)?.lastPosition ?? horizon);
    }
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
