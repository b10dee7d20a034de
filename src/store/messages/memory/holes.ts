/**
 * Helpers for holes, which are ranges of missing messages. Holes that will not be repaired are reported to
 * readers as gaps.
 */

import type { ReadPage, ReadQuery, TopicSelection } from "../../message-store.ts";
import { type Hole, UNKNOWN_TOPIC } from "../../repairs.ts";
import type { TopicTable } from "./topic-table.ts";

/**
 * Returns whether a range of lost messages still matters. It does not if the messages would be gone anyway,
 * because retention has removed the whole range or their topic was deleted.
 */
export function isLive(table: TopicTable, { topicId, through }: Hole): boolean {
  return topicId === UNKNOWN_TOPIC || through > (table.found(topicId)?.floor ?? through);
}

/**
 * Merges the holes of a topic that begin at the same position, so that the list does not grow with each rewrite that
 * omits messages. A hole whose `messages` is 0 is no loss for a backlog, and is kept apart from the others.
 */
export function mergedHoles(holes: readonly Hole[]): Hole[] {
  const merged = new Map<string, Hole>();
  for (const hole of holes) {
    const key = `${hole.topicId} ${hole.after} ${hole.messages > 0}`;
    const { through = 0, messages = 0 } = merged.get(key) ?? {};
    merged.set(key, {
      ...hole,
      through: Math.max(through, hole.through),
      messages: messages + hole.messages,
    });
  }
  return [...merged.values()];
}

/**
 * Selects the ranges of missing messages that a reader must be told about. `isBacklog` means that the reader
 * is a session catching up after being offline. Ranges that lack only what it would not receive anyway, such
 * as QoS 0 messages, are left out.
 */
export function holesFor(holes: readonly Hole[] = [], isBacklog = false): readonly Hole[] {
  return isBacklog ? holes.filter(({ messages }) => messages > 0) : holes;
}

/**
 * Collects the ranges of messages that each topic has lost to disk damage. A topic's ranges are merged if
 * they come from adjacent parts of the file. Losing a whole file thus gives only one range per topic.
 */
export class HoleList {
  readonly #holes: Hole[] = [];
  /**
   * Maps a topic id to the index of its latest entry in `#holes`, the list of lost message ranges. It lets
   * consecutive damaged parts of a file extend one entry per topic. It is cleared when the damage is
   * interrupted by an intact part.
   */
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

/**
 * Returns the ranges of missing messages that may affect a read of `topics` above the position `after` and up
 * to `through`.
 */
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

/**
 * Marks a page of messages as having a gap if the read passed over lost messages. `lost` lists their ranges,
 * sorted by start position.
 *
 * A page can report a gap only before its first message. If a lost range begins later, the page is shortened
 * to end there.
 */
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
