/** Reads from the store the pages that the subscribers of one topic broker need to catch up. */

import { assertInvariant } from "../base/errors.js";
import type { MessageStore, ReadPage, ReadQuery, TopicSelection } from "../store/message-store.js";
import { FilterSet } from "./filter-set.js";
import type { BatchCache, RecentBatches } from "./recent-batches.js";
import { DeliveryBatch } from "./subscriber.js";
import { type PresentTopics, selectTopics } from "./topic-selection.js";

/** The message store, and the read limits that the page readers of all topic brokers share. */
export interface PageSource {
  readonly store: Pick<MessageStore, "read" | "readRecent" | "pageBytes">;
  readonly topics: PresentTopics;
  readonly limits: Readonly<Record<"catchUpPageBytesMax" | "catchUpPageMessagesMax", number>>;
  /** The memory budget for cached pages. */
  readonly budget: RecentBatches;
  /** Whether another store read may start. It is false while too many are in flight. */
  readonly canRead: boolean;
  readBegan(bytes: number): void;
  readEnded(bytes: number): void;
}

/**
 * A batch for a subscriber that is catching up. `trimmedThrough` is the highest position that retention
 * removed, or 0, as in `ReadPage`.
 */
export interface CatchUpPage {
  readonly batch: DeliveryBatch;
  readonly trimmedThrough: number;
}

/** A subscriber that waits for a read of the store. */
export interface PageWaiter {
  landed(reader: PageReader, page: CatchUpPage): void;
  readFailed(reader: PageReader, error: unknown): void;
}

/**
 * Reads pages from the store for one topic broker. Subscribers at the same cursor share a read. Pages stay
 * cached for later subscribers, unless the broker has only one subscriber.
 */
export class PageReader {
  readonly #source: PageSource;
  readonly #filters: FilterSet;
  readonly #cache: BatchCache;
  /** The subscribers waiting for each read in flight, keyed by the cursor at which the read starts. */
  readonly #reads = new Map<number, Set<PageWaiter>>();
  /**
   * The cached topics that the filters match. `at` is the value of `PresentTopics.arrivals` when they were
   * selected, to detect newer topics.
   */
  #selection: { readonly filters: FilterSet; readonly topics: TopicSelection; readonly at: number } | null =
    null;
  /**
   * The filters for reading a persistent session's backlog, without the QoS 0 filters, which receive no
   * backlog. Computed once a backlog needs a second page.
   */
  #backlogFilters: FilterSet | null = null;
  /** Caches `TopicDirectory.endedThrough` while `PresentTopics.departures` equals `#endedAt`. */
  #endedThrough = 0;
  #endedAt = -1;

  constructor(source: PageSource, filters: FilterSet, cache: BatchCache) {
    this.#source = source;
    this.#filters = filters;
    this.#cache = cache;
  }

  /**
   * Returns the page after `cursor` and up to `through` if it is in memory. Otherwise returns "reading" if
   * `waiter` will be called, or "full" if the caller must retry because too many reads are in flight or the
   * topic names are still being sorted. Store errors are passed on. See `ReadQuery` for `isBacklog`.
   */
  read(
    cursor: number,
    through: number,
    waiter: PageWaiter,
    isBacklog = false,
  ): CatchUpPage | "reading" | "full" {
    const waiters = this.#reads.get(cursor);
    if (waiters !== undefined) {
      waiters.add(waiter);
      return "reading";
    }
    const { store, limits } = this.#source;
    const topics = this.#select((isBacklog ? this.#backlogFilters : null) ?? this.#filters);
    if (topics === null) return "full";
    const query: ReadQuery = {
      topics,
      after: cursor,
      through: Math.min(through, this.#cache.nextStart(cursor)),
      messagesMax: limits.catchUpPageMessagesMax,
      bytesMax: limits.catchUpPageBytesMax,
      isBacklog,
    };
    if ("ids" in query.topics && query.topics.ids.length === 0) {
      const batch = new DeliveryBatch(this.#filters, [], cursor, query.through);
      return { batch, trimmedThrough: this.#trimmedThrough(query, 0) };
    }
    const recent = store.readRecent(query);
    if (recent !== null) return this.#keep(query, recent);
    if (!this.#source.canRead) return "full";
    void this.#readLate(query, waiter);
    return "reading";
  }

  dropCached(): void {
    this.#cache.removeAllOf(this.#source.budget);
  }

  /** Returns the topics that the filters match, or `null` while the topic names are still being sorted. */
  #select(filters: FilterSet): TopicSelection | null {
    const { topics } = this.#source;
    const known = this.#selection;
    // A cached predicate stays valid when topics are created, but a cached list of ids does not.
    if (known?.filters === filters && ("accepts" in known.topics || known.at === topics.arrivals))
      return known.topics;
    const selected = selectTopics(filters, topics);
    this.#selection = selected && { filters, topics: selected, at: topics.arrivals };
    return selected;
  }

  /**
   * Returns the highest trimmed position in the query's range, across existing topics (`ofPresent`) and
   * topics that were removed for being empty.
   */
  #trimmedThrough({ after, through }: ReadQuery, ofPresent: number): number {
    const { directory, departures } = this.#source.topics;
    if (this.#endedAt !== departures) {
      this.#endedThrough = directory.endedThrough(this.#filters);
      this.#endedAt = departures;
    }
    const ofEnded = this.#endedThrough > after ? this.#endedThrough : 0;
    return Math.min(Math.max(ofPresent, ofEnded), through);
  }

  async #readLate(query: ReadQuery, first: PageWaiter): Promise<void> {
    const { store, topics } = this.#source;
    const bytes = store.pageBytes(query);
    const waiters = new Set([first]);
    this.#reads.set(query.after, waiters);
    this.#source.readBegan(bytes);
    let end: (waiter: PageWaiter) => void;
    try {
      const read = await store.read(query);
      // A topic may have been deleted during the read, and a waiter that joined since must not get its
      // messages.
      const page = this.#keep(query, { ...read, messages: topics.remaining(read.messages) });
      end = (waiter) => waiter.landed(this, page);
    } catch (error) {
      end = (waiter) => waiter.readFailed(this, error);
    }
    this.#reads.delete(query.after);
    for (const waiter of waiters) end(waiter);
    this.#source.readEnded(bytes);
  }

  #keep(query: ReadQuery, page: ReadPage): CatchUpPage {
    const { after, through } = query;
    assertInvariant(page.next > after, "the store must give pages that go on");
    const batch = new DeliveryBatch(this.#filters, page.messages, after, Math.min(page.next, through));
    if (query.isBacklog) {
      batch.skipped = page.skipped ?? 0;
      if (page.next < through) this.#backlogFilters ??= withoutQos0(this.#filters);
    }
    const trimmedThrough = this.#trimmedThrough(query, page.trimmedThrough);
    this.#cache.add(batch, trimmedThrough, this.#source.budget);
    return { batch, trimmedThrough };
  }
}

function withoutQos0(filters: FilterSet): FilterSet {
  const rest = filters.asked.filter(({ qos }) => qos > 0);
  return rest.length === filters.asked.length ? filters : new FilterSet(rest);
}
