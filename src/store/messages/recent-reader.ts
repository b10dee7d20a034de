/** Reads by cursor among the messages in memory: a few topics by their links, many by a scan. */
import { PageBuilder, type ReadPage, type ReadQuery, type TopicSelection } from "../message-store.js";
import type { RecentMessages } from "./recent-messages.js";
import type { TopicState, TopicTable } from "./topic-table.js";

/** Following topic links beats a scan of memory for up to this many messages, and up to this fraction (1/n) of the range. */
const TRACED_MAX = 4_096;
const TRACED_SHARE = 4;

/** A read in progress. */
export interface Reading {
  /** The selected topics that have messages to read; `null` for a selection by predicate. */
  readonly waiting: readonly TopicState[] | null;
  /** The read covers the positions above `start`, up to `through`. */
  readonly start: number;
  readonly through: number;
  /** Something was trimmed up to here; at or below the query's `after` there is no gap. */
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

  /** A page from memory, `null` when a part of it would have to come from the disk. */
  read(query: ReadQuery): ReadPage | null {
    const reading = this.begin(query);
    const { start, through } = reading;
    if (start < through && start + 1 < this.#recent.firstPosition) return null;
    return reading.page.finish(this.take(reading, start, through), reading.gap);
  }

  begin(query: ReadQuery): Reading {
    const { topics, after } = query;
    const through = Math.max(after, Math.min(query.through, this.#recent.lastPosition));
    const gap = Math.min(this.#table.trimmedThrough(topics, after, query.isBacklog), through);
    const waiting = waitingTopics(topics, this.#table, after);
    const start = waiting === null ? after : this.skip(waiting, after, through);
    const visible = visibleAbove(topics, this.#table);
    return { waiting, start, through, gap, page: new PageBuilder(query), visibleAbove: visible };
  }

  /** The position just before the first possible message of these topics; `through` when they have none. */
  skip(waiting: readonly TopicState[], after: number, through: number): number {
    let first = through + 1;
    for (const { firstPosition } of waiting) first = Math.min(first, Math.max(after + 1, firstPosition));
    const start = Math.max(after, first - 1);
    const inMemory = this.#recent.firstPosition - 1;
    if (start >= inMemory || start >= through) return start;
    return this.#trace(waiting, start, through)?.isAll === true ? Math.min(inMemory, through) : start;
  }

  /** The positions of these topics' messages in memory, and whether the disk has no others; `null` when a scan is as fast. */
  #trace(
    waiting: readonly TopicState[],
    after: number,
    through: number,
  ): { readonly positions: number[]; readonly isAll: boolean } | null {
    const foundMax = Math.min(TRACED_MAX, (through - after) / TRACED_SHARE);
    const positions: number[] = [];
    let isAll = true;
    for (const { ref, floor, lastPosition } of waiting) {
      // Deleted since the read began.
      if (this.#table.get(ref.id) === undefined) continue;
      const above = Math.max(after, floor);
      const older = this.#recent.trace(lastPosition, above, positions, foundMax);
      if (older === null) return null;
      if (older > above) isAll = false;
    }
    return { positions, isAll };
  }

  take(reading: Reading, after: number, through: number): number {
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

/** The floor of a topic that is deleted or not selected. */
export const NOTHING_VISIBLE = Number.POSITIVE_INFINITY;

/** Maps a topic to the position above which this reader sees its messages. Caches `accepts`, which may match wildcards. */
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

/** The distinct selected topics with messages above `after`; `null` for a selection by predicate. */
export function waitingTopics(
  topics: TopicSelection,
  table: TopicTable,
  after: number,
): readonly TopicState[] | null {
  return "ids" in topics ? table.above(topics.ids, after) : null;
}
