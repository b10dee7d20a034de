/** Which blocks of a segment one read needs: those of its topics by their index, unless going through everything is quicker. */
import type { BlockEntry } from "./block.js";
import type { PageBuilder, TopicSelection } from "./message-store.js";
import type { SegmentIndex } from "./segment-index.js";
import type { TopicState, TopicTable } from "./topic-table.js";

/** A wildcard is read topic by topic when it selects at most this many of a segment's topics, and those are quick to go through. */
const TOPICS_BY_INDEX_MAX = 16;
const TOPICS_TRIED_MAX = 2_048;
/** Named topics are read by index when they are few, or when a message of theirs comes with so many others: a read costs that much. */
const OTHERS_PER_READ = 64;

/** One read: what it wants, and the page it fills. */
export interface Reading {
  /** The topics that something can be there of; `null` where they are not named. */
  readonly waiting: readonly TopicState[] | null;
  /** What lies between these two is looked at. */
  readonly start: number;
  readonly through: number;
  /** Something was trimmed up to here; at or below the query's `after` there is no gap. */
  readonly gap: number;
  readonly page: PageBuilder;
  readonly visibleAbove: (topicId: number) => number;
}

/** The topics to read by index; `null` when there are so many that reading everything is quicker. */
export function topicsByIndex(
  { waiting, visibleAbove: visible }: Reading,
  index: SegmentIndex,
  after: number,
  through: number,
): readonly number[] | null {
  const ids: number[] = [];
  if (waiting === null) {
    if (index.topicCount > TOPICS_TRIED_MAX) return null;
    for (const id of index.topicIds()) {
      if (visible(id) === NOTHING_VISIBLE) continue;
      if (ids.push(id) > TOPICS_BY_INDEX_MAX) return null;
    }
    return ids;
  }
  let reads = 0;
  for (const { ref } of waiting) {
    const summary = index.summary(ref.id);
    if (summary === undefined || summary.lastPosition <= after || summary.firstPosition > through) continue;
    ids.push(ref.id);
    reads += 1 + summary.messages;
  }
  return ids.length <= TOPICS_BY_INDEX_MAX || reads * OTHERS_PER_READ < through - after ? ids : null;
}

/**
 * The blocks that the rest of the page needs, in order of offset, and the position up to which they are all that there is.
 * At least one message above `after` is among them up to there, unless there is none up to `through`.
 */
export async function pick(
  reading: Reading,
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
    // What a page before this one may have had a part of does not count: some of it must still be ahead.
    if (block.firstPosition <= after) continue;
    messages += block.messages;
    // All of it: properties count, and the index knows the bytes of payloads alone.
    bytes += block.length;
  }
  const blocks = found.slice(0, count).sort((a, b) => a.offset - b.offset);
  return { blocks, horizon };
}

/** What a topic that is not selected, or was deleted, has for a floor. */
export const NOTHING_VISIBLE = Number.POSITIVE_INFINITY;

/**
 * A function that gives the position above which a topic's messages are visible to this reader. It remembers what `accepts`
 * said: that may be a match of wildcards.
 */
export function visibleAbove(topics: TopicSelection, table: TopicTable): (topicId: number) => number {
  const floorOf = (topicId: number): number => table.get(topicId)?.floor ?? NOTHING_VISIBLE;
  if ("ids" in topics) {
    const ids = new Set(topics.ids);
    return (topicId) => (ids.has(topicId) ? floorOf(topicId) : NOTHING_VISIBLE);
  }
  const known = new Map<number, number>();
  return (topicId) => {
    let floor = known.get(topicId);
    if (floor === undefined) {
      floor = topics.accepts(topicId) ? floorOf(topicId) : NOTHING_VISIBLE;
      known.set(topicId, floor);
    }
    return floor;
  };
}

/** Of the topics that are named by id those that have something above `after`, each once; `null` where they are not named. */
export function waitingTopics(
  topics: TopicSelection,
  table: TopicTable,
  after: number,
): readonly TopicState[] | null {
  if (!("ids" in topics)) return null;
  const waiting = new Set<TopicState>();
  for (const id of topics.ids) {
    const state = table.get(id);
    if (state !== undefined && state.messages > 0 && state.lastPosition > after) waiting.add(state);
  }
  return [...waiting];
}
