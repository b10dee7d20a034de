/** Lists of holes, and the gaps that readers get for those that were given up. */

import type { ReadPage, ReadQuery, TopicSelection } from "../message-store.js";
import { type Hole, UNKNOWN_TOPIC } from "../repairs.js";
import type { TopicTable } from "./topic-table.js";

/** False once retention or a deletion has removed all that is missing. */
export function isLive(table: TopicTable, { topicId, through }: Hole): boolean {
  return topicId === UNKNOWN_TOPIC || through > (table.found(topicId)?.floor ?? through);
}

/**
 * The hole that stands for the QoS 0 messages which a rewrite has removed from a topic, up to a position.
 * Its count of 0 tells it from damage.
 */
export function qos0Hole(topicId: number, through: number): Hole {
  return { topicId, after: 0, through, messages: 0 };
}

/** Keeps only the longest `qos0Hole` of each topic, and all other holes. */
export function withoutCovered(holes: readonly Hole[]): Hole[] {
  const ends = new Map<number, number>();
  for (const { topicId, through, messages } of holes)
    if (messages === 0) ends.set(topicId, Math.max(through, ends.get(topicId) ?? 0));
  return Array.from(ends, ([topicId, through]) => qos0Hole(topicId, through)).concat(holesFor(holes, true));
}

/** The holes that are gaps to a reader. The backlog of a persistent session misses no QoS 0 message. */
export function holesFor(holes: readonly Hole[] = [], isBacklog = false): readonly Hole[] {
  return isBacklog ? holes.filter(({ messages }) => messages > 0) : holes;
}

/** Joins a topic's holes across neighbouring groups, so that a lost file has one for each topic instead of each block. */
export class HoleList {
  readonly #holes: Hole[] = [];
  /** By topic, its place in `#holes`, since the last sound group. */
  readonly #places = new Map<number, number>();
  #through = 0;

  get holes(): readonly Hole[] {
    return this.#holes;
  }

  add(group: Pick<Hole, "after" | "through">, holes: readonly Hole[]): void {
    if (holes.length === 0) return;
    if (group.after !== this.#through) this.#places.clear();
    this.#through = group.through;
    for (const hole of holes) {
      const place = this.#places.get(hole.topicId) ?? this.#holes.length;
      const { after, messages } = this.#holes[place] ?? { after: hole.after, messages: 0 };
      this.#holes[place] = { ...hole, after, messages: messages + hole.messages };
      this.#places.set(hole.topicId, place);
    }
  }
}

/** The holes that may have had messages of these topics in a range. */
export function holesIn(
  holes: readonly Hole[],
  topics: TopicSelection,
  after: number,
  through: number,
): Hole[] {
  const within = holes.filter((hole) => hole.through > after && hole.after < through);
  if (within.length === 0) return within;
  const ids = new Set("ids" in topics ? topics.ids : []);
  return within.filter(({ topicId }) => {
    if ("ids" in topics) return topicId === UNKNOWN_TOPIC ? ids.size > 0 : ids.has(topicId);
    return topicId === UNKNOWN_TOPIC || topics.accepts(topicId);
  });
}

/** A gap comes before the messages of its page, so a page ends where the next hole begins. `lost` is ordered by `after`. */
export function withGaps(page: ReadPage, query: ReadQuery, lost: readonly Hole[] | undefined): ReadPage {
  if (!lost?.length || page.next <= query.after) return page;
  let { trimmedThrough } = page;
  for (const hole of holesIn(holesFor(lost, query.isBacklog), query.topics, query.after, page.next)) {
    if ((page.messages[0]?.position ?? Number.POSITIVE_INFINITY) <= hole.after) {
      const messages = page.messages.filter(({ position }) => position <= hole.after);
      return { messages, next: hole.after, trimmedThrough };
    }
    trimmedThrough = Math.max(trimmedThrough, Math.min(hole.through, query.through));
  }
  return { ...page, trimmedThrough };
}
