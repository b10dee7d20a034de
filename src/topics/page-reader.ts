/** Reads from the store the pages that the subscribers of one topic broker need to catch up. */

import { assertInvariant } from "../base/errors.js";
import type { MessageStore, ReadPage, ReadQuery, TopicSelection } from "../store/message-store.js";
import { FilterSet } from "./filter-set.js";
import type { KeptBatches, RecentBatches } from "./recent-batches.js";
import { DeliveryBatch } from "./subscriber.js";
import { type PresentTopics, selectTopics } from "./topic-selection.js";

/** The store, and the bounds that the readers of all brokers share. */
export interface PageSource {
  readonly store: Pick<MessageStore, "read" | "readRecent" | "pageBytes">;
  readonly topics: PresentTopics;
  readonly limits: Readonly<Record<"catchUpPageBytesMax" | "catchUpPageMessagesMax", number>>;
  /** The room for kept pages. */
  readonly budget: RecentBatches;
  /** False while too many reads are in flight. */
  readonly canRead: boolean;
  readBegan(bytes: number): void;
  readEnded(bytes: number): void;
}

/** A batch to catch up with. `trimmedThrough` is as in `ReadPage`: 0 when retention removed nothing. */
export interface Page {
  readonly batch: DeliveryBatch;
  readonly trimmedThrough: number;
}

/** A subscriber that waits for a read of the store. */
export interface PageWaiter {
  landed(reader: PageReader, page: Page): void;
  readFailed(reader: PageReader, error: unknown): void;
}

/** Reads pages for one broker. Subscribers at the same cursor share a read, and the page is kept for later ones, unless the broker has only one. */
export class PageReader {
  readonly #source: PageSource;
  readonly #filters: FilterSet;
  readonly #kept: KeptBatches;
  /** Reads in flight by the cursor they start from. */
  readonly #reads = new Map<number, Set<PageWaiter>>();
  /** The latest selection, with `PresentTopics.arrivals` when it was made. */
  #selection: { readonly filters: FilterSet; readonly topics: TopicSelection; readonly at: number } | null =
    null;
  /** Once a backlog has needed a second page: the filters without those of QoS 0, which get none of it. */
  #backlogFilters: FilterSet | null = null;
  /** Caches `TopicDirectory.endedThrough` while `PresentTopics.departures` equals `#endedAt`. */
  #endedThrough = 0;
  #endedAt = -1;

  constructor(source: PageSource, filters: FilterSet, kept: KeptBatches) {
    this.#source = source;
    this.#filters = filters;
    this.#kept = kept;
  }

  /**
   * The page after the cursor, up to `through`, if it is in memory. Otherwise "reading" (the waiter will be called) or
   * "full" (try again: too many reads are in flight, or the topic names are still being sorted). Errors of the store
   * are passed on. See `ReadQuery` for `isBacklog`.
   */
  read(cursor: number, through: number, waiter: PageWaiter, isBacklog = false): Page | "reading" | "full" {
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
      through: Math.min(through, this.#kept.nextStart(cursor)),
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

  dropKept(): void {
    this.#kept.removeAllOf(this.#source.budget);
  }

  /** `null` while the topic names are still being sorted. */
  #select(filters: FilterSet): TopicSelection | null {
    const { topics } = this.#source;
    const known = this.#selection;
    // A predicate also covers topics that were created since.
    if (known?.filters === filters && ("accepts" in known.topics || known.at === topics.arrivals))
      return known.topics;
    const selected = selectTopics(filters, topics);
    this.#selection = selected && { filters, topics: selected, at: topics.arrivals };
    return selected;
  }

  /** The highest trimmed position in the range, over present and ended topics. */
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
      // A topic may have been deleted during the read, and a waiter that joined since must not get its messages.
      const page = this.#keep(query, { ...read, messages: topics.remaining(read.messages) });
      end = (waiter) => waiter.landed(this, page);
    } catch (error) {
      end = (waiter) => waiter.readFailed(this, error);
    }
    this.#reads.delete(query.after);
    for (const waiter of waiters) end(waiter);
    this.#source.readEnded(bytes);
  }

  #keep(query: ReadQuery, page: ReadPage): Page {
    const { after, through } = query;
    assertInvariant(page.next > after, "the store must give pages that go on");
    const batch = new DeliveryBatch(this.#filters, page.messages, after, Math.min(page.next, through));
    if (query.isBacklog) {
      batch.skipped = page.skipped ?? 0;
      if (page.next < through) this.#backlogFilters ??= withoutQos0(this.#filters);
    }
    const trimmedThrough = this.#trimmedThrough(query, page.trimmedThrough);
    this.#kept.add(batch, trimmedThrough, this.#source.budget);
    return { batch, trimmedThrough };
  }
}

function withoutQos0(filters: FilterSet): FilterSet {
  const rest = filters.asked.filter(({ qos }) => qos > 0);
  return rest.length === filters.asked.length ? filters : new FilterSet(rest);
}
