/** Resolves a filter set to the existing topics that it matches, for reads of the store. */

import { isWildcard } from "../base/topic-names/topic-name.js";
import type { StoredMessage, TopicRef } from "../state-machine/effects.js";
import type { TopicSelection } from "../store/message-store.js";
import type { FilterSet } from "./filter-set.js";
import type { Kept } from "./recent-batches.js";
import { TopicOrder } from "./topic-order.js";

/** The state machine's topics. */
export interface TopicDirectory {
  byName(name: string): TopicRef | undefined;
  byId(id: number): TopicRef | undefined;
  all(): Iterable<TopicRef>;
  /** The highest position in ended topics that the filters match; 0 for none. May be too high when very many have ended. */
  endedThrough(filters: FilterSet): number;
}

/** Names that one filter set may examine, about a millisecond's worth. Beyond that the store is scanned. */
const LOOKS_MAX = 4_096;

/**
 * The topics that the filters match: a list of ids, valid until a topic is created, or a predicate if they are too
 * many. `null` while the names are still being sorted.
 */
export function selectTopics(filters: FilterSet, topics: PresentTopics): TopicSelection | null {
  const { directory } = topics;
  const ids = new Set<number>();
  const add = (name: string): void => {
    const topic = directory.byName(name);
    if (topic !== undefined) ids.add(topic.id);
  };
  for (const { filter } of filters.filters) {
    if (!isWildcard(filter)) {
      add(filter);
      continue;
    }
    const names = topics.inOrder()?.matching(filter, LOOKS_MAX - ids.size);
    if (names === undefined) return null;
    if (names === null) return testedTopics(filters, directory);
    for (const name of names) add(name);
  }
  return { ids: [...ids] };
}

/** A selection that tests each topic that the store meets. */
export function testedTopics(filters: FilterSet, directory: Pick<TopicDirectory, "byId">): TopicSelection {
  return {
    filters: filters.filters.map(({ filter }) => filter),
    accepts: (id) => {
      const topic = directory.byId(id);
      return topic !== undefined && filters.matches(topic.name);
    },
  };
}

/** Names put in order before other work gets a turn: a few milliseconds. */
const NAMES_PER_TURN = 4_000;

/** The existing topics, sorted on demand, with counters that tell when a cached selection or batch is outdated. */
export class PresentTopics {
  readonly directory: TopicDirectory;
  #arrivals = 0;
  #departures = 0;
  /** Built in steps when a subscriber first needs it; `#unordered` yields the remaining topics. */
  #order: TopicOrder | null = null;
  #unordered: Iterator<TopicRef> | null = null;

  constructor(directory: TopicDirectory) {
    this.directory = directory;
  }

  /** Grows when topics are created. */
  get arrivals(): number {
    return this.#arrivals;
  }

  /** Grows when topics are deleted or end. */
  get departures(): number {
    return this.#departures;
  }

  created({ name }: TopicRef): void {
    this.#arrivals += 1;
    this.#order?.add(name);
  }

  deleted({ name }: TopicRef): void {
    this.#departures += 1;
    this.#order?.remove(name);
  }

  /** Invalidates all caches that depend on the topics; they are rebuilt when needed. */
  replaced(): void {
    this.#arrivals += 1;
    this.#departures += 1;
    this.#order = null;
    this.#unordered = null;
  }

  /** The sorted names; `null` while sorting needs further turns. */
  inOrder(): TopicOrder | null {
    if (this.#order === null) {
      this.#order = new TopicOrder();
      this.#unordered = this.directory.all()[Symbol.iterator]();
    }
    for (let added = 0; this.#unordered !== null; added += 1) {
      if (added === NAMES_PER_TURN) return null;
      const { done, value } = this.#unordered.next();
      if (done === true) this.#unordered = null;
      // The iterator may yield a topic that was deleted in the meantime.
      else if (this.directory.byId(value.id) !== undefined) this.#order.add(value.name);
    }
    return this.#order;
  }

  /** The messages without those of deleted topics. */
  remaining(messages: readonly StoredMessage[]): readonly StoredMessage[] {
    return messages.filter((message) => this.#isThere(message));
  }

  /** Whether all topics of a kept batch still exist. The answer is cached until the next topic goes. */
  holdAllOf(kept: Kept): boolean {
    if (kept.topicsVersion === this.#departures) return true;
    if (!kept.batch.messages.every((message) => this.#isThere(message))) return false;
    kept.topicsVersion = this.#departures;
    return true;
  }

  #isThere({ topic }: StoredMessage): boolean {
    return this.directory.byId(topic.id) !== undefined;
  }
}
