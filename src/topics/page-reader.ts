/**
 * Reads pages of messages from the store for subscribers that have fallen behind. Subscribers with the same
 * topic filters share one reader.
 */

import { assertInvariant } from "../base/errors.ts";
import type { PageStore, ReadPage, ReadQuery } from "../store/message-store.ts";
import { FilterSet, LARGE_SET_MIN } from "./filter-set.ts";
import type { BatchCache, RecentBatches } from "./recent-batches.ts";
import type { SelectionCache } from "./selection-cache.ts";
import { DeliveryBatch } from "./subscriber.ts";
import { type PresentTopics, topicMatcher } from "./topic-selection.ts";

/**
 * What all `PageReader` objects of a node share: the message store, the existing topics, and the limits on
 * concurrent reads and cached pages.
 */
export interface PageSource {
  readonly store: PageStore;
  readonly topics: PresentTopics;
  readonly limits: Readonly<Record<"catchUpPageBytesMax" | "catchUpPageMessagesMax", number>>;
  /**
   * Enforces the node-wide memory limit on the messages that were read from the store and cached for lagging
   * subscribers.
   */
  readonly budget: RecentBatches;
  readonly selections: SelectionCache;
  /** A position that no message of a removed topic is above. */
  readonly endedAtMost: number;
  /** Whether another store read may start. It is false while too many are in flight. */
  readonly canRead: boolean;
  readBegan(bytes: number): void;
  readEnded(bytes: number): void;
}

/**
 * The next messages for a subscriber that is catching up. If it has missed messages because retention removed
 * them, `trimmedThrough` is the position of the last of those, and otherwise 0.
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
 * Reads pages of stored messages for the lagging subscribers that have one set of topic filters. Subscribers
 * at the same cursor share a read. Pages stay cached for later subscribers, unless there is only one
 * subscriber.
 */
export class PageReader {
  readonly #source: PageSource;
  readonly #filters: FilterSet;
  readonly #cache: BatchCache;
  /** The subscribers waiting for each read in flight, keyed by the cursor at which the read starts. */
  readonly #reads = new Map<number, Set<PageWaiter>>();
  /**
   * The subscribers' topic filters without those subscribed at QoS 0. They are used to read what a persistent
   * session missed while offline, because a QoS 0 subscription receives none of that. It is `null` until a
   * session has more than one page of messages to catch up on.
   */
  #backlogFilters: FilterSet | null = null;
  /**
   * The position of the last message in any matching topic that retention has since emptied and removed. A
   * subscriber whose cursor is below it is told that it missed messages.
   *
   * The value is recomputed when more topics have been removed. `#endedAt` has the number of removals at the
   * last computation.
   */
  #endedThrough = 0;
  #endedAt = -1;

  constructor(source: PageSource, filters: FilterSet, cache: BatchCache) {
    this.#source = source;
    this.#filters = filters;
    this.#cache = cache;
  }

  /**
   * Reads the next page of messages above the position `cursor` and up to `through`. With `isBacklog`, QoS 0
   * messages may be omitted. Store errors are passed on. Returns:
   * - The page, if it is in memory.
   * - "reading" if it is being read from disk. `waiter` gets the result.
   * - "full" if the caller must retry: too many reads are in flight, or the topic index is still being built.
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
    const range = {
      after: cursor,
      through: Math.min(through, this.#cache.nextStart(cursor)),
      messagesMax: limits.catchUpPageMessagesMax,
      bytesMax: limits.catchUpPageBytesMax,
      isBacklog,
    };
    const short = this.#readShort(range);
    if (short !== null) return short;
    const topics = this.#source.selections.select((isBacklog ? this.#backlogFilters : null) ?? this.#filters);
    if (topics === null) return "full";
    const query: ReadQuery = { topics, ...range };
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

  /**
   * Reads a range that has fewer messages than there are filters by testing each message, if all are in memory.
   * A client that changes its filters while others publish needs such a read for each change, and listing the
   * topics of all its filters would take far longer.
   */
  #readShort(range: Omit<ReadQuery, "topics">): CatchUpPage | null {
    const filters = this.#filters;
    if (!filters.isDerived || range.through - range.after > filters.size) return null;
    const { store, topics } = this.#source;
    const query = { topics: { accepts: topicMatcher(filters, topics.directory) }, ...range };
    const page = store.readRecent(query);
    return page === null ? null : this.#keep(query, page);
  }

  /**
   * Returns the last position at which a reader has missed a message because retention removed it, or 0 if it
   * missed none.
   *
   * `ofPresent` is the message store's answer, which covers only the topics that still exist. This method
   * adds the topics that were removed automatically after retention had emptied them.
   */
  #trimmedThrough({ after, through }: ReadQuery, ofPresent: number): number {
    const { directory, departures } = this.#source.topics;
    // Looking for removed topics takes time for every filter, so avoid it for a large set.
    if (this.#filters.size >= LARGE_SET_MIN && after >= this.#source.endedAtMost)
      return Math.min(ofPresent, through);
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
      // Drop the messages of topics that were deleted during the read. A subscriber that started to wait for
      // this read after the deletion must not receive them.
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
