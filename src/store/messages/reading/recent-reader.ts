/**
 * Reads pages from the messages in memory. For a few topics it follows the links between each topic's
 * messages, and for many topics it scans all messages.
 */
import { PageBuilder, type ReadPage, type ReadQuery, type TopicSelection } from "../../message-store.ts";
import type { RecentMessages } from "../memory/recent-messages.ts";
import type { StoredTopicState, TopicTable } from "../memory/topic-table.ts";

/**
 * Limits on finding a topic's messages in memory through their linked list. Scanning all messages is faster
 * if more than `TRACED_MAX` match, or more than one in `TRACED_DIVISOR`.
 */
const TRACED_MAX = 4_096;
const TRACED_DIVISOR = 4;

/** The state of a page read in progress. */
export interface PageReadState {
  /**
   * The queried topics that have messages after the reader's cursor. It is `null` if the query selects topics
   * with a predicate instead of listing them.
   */
  readonly waiting: readonly StoredTopicState[] | null;
  /**
   * The stream position after which this read looks for messages. It is later than the reader's cursor if the
   * queried topics have no message in between.
   */
  readonly start: number;
  readonly through: number;
  /**
   * The highest position that retention has removed from the queried topics. If it is above the position at
   * which the query starts, the reader has missed messages.
   */
  readonly gap: number;
  readonly page: PageBuilder;
  readonly visibleAbove: (topicId: number) => number;
}

export class RecentReader {
  readonly #table: TopicTable;
  readonly #recent: RecentMessages;

  constructor(table: TopicTable, recent: RecentMessages) {
    this.#table = table;
    this.#recent = recent;
  }

  /** Reads a page from memory. Returns `null` if part of it would have to be read from disk. */
  read(query: ReadQuery): ReadPage | null {
    const reading = this.begin(query);
    const { start, through } = reading;
    if (start < through && start + 1 < this.#recent.firstPosition) return null;
    return reading.page.finish(this.take(reading, start, through), reading.gap);
  }

  begin(query: ReadQuery): PageReadState {
    const { topics, after } = query;
    const through = Math.max(after, Math.min(query.through, this.#recent.lastPosition));
    const gap = Math.min(this.#table.trimmedThrough(topics, after, query.isBacklog), through);
    const waiting = waitingTopics(topics, this.#table, after);
    const start = waiting === null ? after : this.skip(waiting, after, through);
    const visible = visibleAbove(topics, this.#table);
    return { waiting, start, through, gap, page: new PageBuilder(query), visibleAbove: visible };
  }

  /**
   * Advances the read cursor `after` over the positions at which the topics in `waiting` cannot have a
   * message. Returns the new cursor, which is at most `through`.
   */
  skip(waiting: readonly StoredTopicState[], after: number, through: number): number {
    let first = through + 1;
    for (const { firstPosition } of waiting) first = Math.min(first, Math.max(after + 1, firstPosition));
    const start = Math.max(after, first - 1);
    const inMemory = this.#recent.firstPosition - 1;
    if (start >= inMemory || start >= through) return start;
    return this.#trace(waiting, start, through)?.isAll === true ? Math.min(inMemory, through) : start;
  }

  /**
   * Collects the positions of the in-memory messages of the topics in `waiting`, by walking each topic's
   * linked list. `isAll` is true if no further message above `after` has to be read from disk. Returns `null`
   * if so many match that scanning all messages would be as fast.
   */
  #trace(
    waiting: readonly StoredTopicState[],
    after: number,
    through: number,
  ): { readonly positions: number[]; readonly isAll: boolean } | null {
    const foundMax = Math.min(TRACED_MAX, (through - after) / TRACED_DIVISOR);
    const positions: number[] = [];
    let isAll = true;
    for (const { ref, floor, lastPosition } of waiting) {
      // Skip a topic that was deleted after the read began.
      if (this.#table.get(ref.id) === undefined) continue;
      const above = Math.max(after, floor);
      const older = this.#recent.trace(lastPosition, above, positions, foundMax);
      if (older === null) return null;
      if (older > above) isAll = false;
    }
    return { positions, isAll };
  }

  take(reading: PageReadState, after: number, through: number): number {
    const { page, waiting, visibleAbove: visible } = reading;
    const traced = waiting === null ? null : this.#trace(waiting, after, through);
    if (traced !== null) {
      for (const position of traced.positions.sort((a, b) => a - b)) {
        if (position > through) break;
        if (!page.add(this.#recent.at(position))) return position;
      }
      return through;
    }
    let topicId = -1;
    let floor = NOTHING_VISIBLE;
    for (let position = after + 1; position <= through; position += 1) {
      const { id } = this.#recent.topicAt(position);
      if (id !== topicId) {
        topicId = id;
        floor = visible(topicId);
      }
      if (position > floor && !page.add(this.#recent.at(position))) return position;
    }
    return through;
  }
}

/**
 * A value for "return this topic's messages only after position X" that hides all of them. Reads use it for
 * topics that are deleted or not part of the query.
 */
export const NOTHING_VISIBLE = Number.POSITIVE_INFINITY;

/**
 * Returns a function that gives, for a topic id, the position above which a read may return the topic's
 * messages. That is the last position that retention removed, or Infinity for a topic outside `topics`.
 * Results are cached if `topics` is a predicate, which may have to match wildcards.
 */
function visibleAbove(topics: TopicSelection, table: TopicTable): (topicId: number) => number {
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

/**
 * Returns those of `topics` that have stored messages after the position `after`, without duplicates. Returns
 * `null` if `topics` is a predicate instead of a list of ids.
 */
export function waitingTopics(
  topics: TopicSelection,
  table: TopicTable,
  after: number,
): readonly StoredTopicState[] | null {
  return "ids" in topics ? table.above(topics.ids, after) : null;
}
