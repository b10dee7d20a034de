/** Resolves a filter set to the existing topics that it matches, for reads of the store. */

import { isWildcard } from "../base/topic-names/topic-name.ts";
import type { StoredMessage, TopicRef } from "../state-machine/message.ts";
import { hasLevelAfterWildcard } from "../state-machine/topics/level-index.ts";
import type { TopicSelection } from "../store/message-store.ts";
import type { FilterSet } from "./filter-set.ts";
import type { CachedBatch } from "./recent-batches.ts";
import { TopicOrder } from "./topic-order.ts";

/** Read access to the topics in the state machine. */
export interface TopicDirectory {
  byName(name: string): TopicRef | undefined;
  byId(id: number): TopicRef | undefined;
  all(): Iterable<TopicRef>;
  /** Returns the topics that match a filter with a `+`, or `null`. See `LevelIndex.matching`. */
  matching(filter: string, looksMax: number): readonly TopicRef[] | null;
  /** Returns the topics whose newest message has a position above `position`. */
  changedAfter(position: number): Iterable<TopicRef>;
  /** Returns the position of the newest message ever published to a topic, or 0 if there is none. */
  newestPosition(id: number): number;
  /** Returns a topic's retained message, even if it has expired. */
  retained(id: number): StoredMessage | undefined;
  /**
   * Returns the position of the newest message that matched `filters` in any topic that has since been
   * removed for being empty, or 0 if there is none. A subscriber whose cursor is below it has missed
   * messages. Only recently removed topics are remembered by name, so the result may be too high.
   */
  endedThrough(filters: FilterSet): number;
}

/**
 * Limits the work of listing the topics that match a subscriber's wildcard filters. Listing is abandoned if
 * the names examined for one filter, plus the topics already found, would exceed this number. The message
 * store then tests each topic that it encounters against the filters instead.
 */
export const LOOKS_MAX = 4_096;
/** A filter such as `dev/17/+` needs no index of levels if the sorted names answer it in this many steps. */
const FEW_LOOKS = 256;

/**
 * Returns the topics that the filters match: a list of ids that is valid until a topic is created, or a
 * predicate if there are too many. Returns `null` while the topic names are still being sorted.
 */
export function selectTopics(filters: FilterSet, topics: PresentTopics): TopicSelection | null {
  const { directory } = topics;
  const ids = new Set<number>();
  const add = (topic: TopicRef | undefined): void => {
    if (topic !== undefined && !filters.excludes(topic.name)) ids.add(topic.id);
  };
  for (const { filter } of filters.filters) {
    const matches = isWildcard(filter)
      ? matchesOf(filter, topics, LOOKS_MAX - ids.size)
      : [directory.byName(filter)];
    if (matches === "sorting") return null;
    if (matches === null) return testedTopics(filters, directory);
    for (const topic of matches) add(topic);
  }
  return { ids: [...ids] };
}

/**
 * Returns the topics that match a wildcard filter, or `null` if that takes more than `looksMax` steps. The
 * sorted names serve a filter whose matches share a prefix, and the index of levels serves one whose matches
 * are scattered. Each is also the fallback for the other.
 */
function matchesOf(
  filter: string,
  topics: PresentTopics,
  looksMax: number,
): readonly (TopicRef | undefined)[] | "sorting" | null {
  const { directory } = topics;
  const isScattered = hasLevelAfterWildcard(filter);
  const indexed = isScattered ? directory.matching(filter, looksMax) : null;
  if (indexed !== null) return indexed;
  const order = topics.inOrder();
  if (order === null) return "sorting";
  const mayUseIndex = !isScattered && filter.includes("+");
  const byName = (looks: number): (TopicRef | undefined)[] | null =>
    order.matching(filter, looks)?.map((name) => directory.byName(name)) ?? null;
  const few = mayUseIndex
    ? (byName(Math.min(looksMax, FEW_LOOKS)) ?? directory.matching(filter, looksMax))
    : null;
  return few ?? byName(looksMax);
}

/**
 * Selects the topics for a store query with a predicate instead of a list of ids. Given a topic id, the
 * predicate looks up the name in `directory` and tests it against `filters`.
 */
export function testedTopics(filters: FilterSet, directory: Pick<TopicDirectory, "byId">): TopicSelection {
  return {
    filters: filters.filters.map(({ filter }) => filter),
    ...(filters.except.length > 0 && { except: filters.except }),
    accepts: topicMatcher(filters, directory),
  };
}

/** Returns a function that tells whether the topic with a given id exists and matches the filters. */
export function topicMatcher(
  filters: FilterSet,
  directory: Pick<TopicDirectory, "byId">,
): (id: number) => boolean {
  return (id) => {
    const topic = directory.byId(id);
    return topic !== undefined && filters.matches(topic.name);
  };
}

/**
 * The number of topic names that are sorted before yielding to other work, which takes a few milliseconds.
 */
const NAMES_PER_TURN = 4_000;
/** At least this many of the newest topics are remembered for `createdSince`, and at most twice as many. */
const CREATED_KEPT = 512;

/**
 * Gives the delivery code access to the existing topics, and sorts their names on demand. It counts topic
 * creations and removals, so that caches of matching topics or of messages can tell when they are stale.
 */
export class PresentTopics {
  readonly directory: TopicDirectory;
  #arrivals = 0;
  #departures = 0;
  /** The topics that were created last, oldest first. */
  #created: TopicRef[] = [];
  /**
   * The sorted topic names, built incrementally when a subscriber first needs them. `#unordered` yields the
   * topics that are not added yet.
   */
  #order: TopicOrder | null = null;
  #unordered: Iterator<TopicRef> | null = null;

  constructor(directory: TopicDirectory) {
    this.directory = directory;
  }

  /** A counter that increases whenever a topic is created. */
  get arrivals(): number {
    return this.#arrivals;
  }

  /** A counter that increases whenever a topic is deleted, or removed for being empty. */
  get departures(): number {
    return this.#departures;
  }

  created(topic: TopicRef): void {
    this.#arrivals += 1;
    this.#order?.add(topic.name);
    if (this.#created.push(topic) === 2 * CREATED_KEPT) this.#created.splice(0, CREATED_KEPT);
  }

  /** Returns the topics that were created since `arrivals` was `at`, or `null` if not all are remembered. */
  createdSince(at: number): readonly TopicRef[] | null {
    const start = this.#created.length - (this.#arrivals - at);
    return start < 0 ? null : this.#created.slice(start);
  }

  deleted({ name }: TopicRef): void {
    this.#departures += 1;
    this.#order?.remove(name);
  }

  /** Invalidates all caches that depend on the topics; they are rebuilt when needed. */
  replaced(): void {
    this.#arrivals += 1;
    this.#departures += 1;
    this.#created = [];
    this.#order = null;
    this.#unordered = null;
  }

  /**
   * Returns the sorted topic names, or `null` if they are not complete yet. Each call sorts up to
   * `NAMES_PER_TURN` more.
   */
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

  /** Returns the messages whose topics still exist. */
  remaining(messages: readonly StoredMessage[]): readonly StoredMessage[] {
    return messages.filter((message) => this.#isThere(message));
  }

  /**
   * Returns whether all topics of a cached batch still exist. A positive result is cached until the next
   * topic is removed.
   */
  hasAllTopicsOf(cached: CachedBatch): boolean {
    if (cached.topicsVersion === this.#departures) return true;
    if (!cached.batch.messages.every((message) => this.#isThere(message))) return false;
    cached.topicsVersion = this.#departures;
    return true;
  }

  #isThere({ topic }: StoredMessage): boolean {
    return this.directory.byId(topic.id) !== undefined;
  }
}
