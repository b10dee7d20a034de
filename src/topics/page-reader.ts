/**
 * Pages of the store for the subscribers of one topic broker that are too far behind for the recent batches. Subscribers at the
 * same place wait for one read, and a page that was read is kept for those who come after.
 */
import { assertInvariant } from "../errors.js";
import type { MessageStore, ReadPage, ReadQuery, TopicSelection } from "../store/message-store.js";
import type { FilterSet } from "./filter-set.js";
import type { KeptBatches } from "./kept-batches.js";
import { matcherOf } from "./matcher.js";
import type { PresentTopics } from "./present-topics.js";
import type { RecentBatches } from "./recent-batches.js";
import { DeliveryBatch } from "./subscriber.js";
import { selectTopics } from "./topic-selection.js";

/** A batch to catch up with, and what was trimmed before its messages (0: nothing), as in `ReadPage`. */
export interface Page {
  readonly batch: DeliveryBatch;
  readonly trimmedThrough: number;
}

/** Who is told when a read ends. */
export interface PageWaiter {
  landed(reader: PageReader, page: Page): void;
  readFailed(reader: PageReader, error: unknown): void;
}

/**
 * Reads in flight at a time, all brokers together: as many as may hold so many full pages in memory. Those of a few messages are many more, which the
 * store fetches together.
 */
const FULL_PAGES_IN_FLIGHT_MAX = 16;
const READS_IN_FLIGHT_MAX = 128;

/** What the readers of all brokers have in common. */
export interface PageSource {
  readonly store: Pick<MessageStore, "read" | "readRecent" | "pageBytes">;
  readonly topics: PresentTopics;
  readonly pageMessagesMax: number;
  readonly pageBytesMax: number;
  /** Where pages are kept. */
  readonly budget: RecentBatches;
  /** Grow and shrink with the reads. */
  readsInFlight: number;
  bytesInFlight: number;
  /** A read has ended: whoever waits can go on. */
  readonly onReadEnded: () => void;
}

export function canRead(source: PageSource): boolean {
  const { readsInFlight, bytesInFlight, pageBytesMax } = source;
  return readsInFlight < READS_IN_FLIGHT_MAX && bytesInFlight < FULL_PAGES_IN_FLIGHT_MAX * pageBytesMax;
}

export class PageReader {
  readonly #source: PageSource;
  readonly #filters: FilterSet;
  readonly #kept: KeptBatches;
  /** Made when it is needed: mostly the topics can be named. */
  #matcher: ((name: string) => boolean) | null = null;
  /** Reads in flight by the cursor they start from. */
  readonly #reads = new Map<number, Set<PageWaiter>>();
  #selection: TopicSelection | null = null;
  /** The selection is of the topics that had come by then. */
  #selectedAt = 0;
  /** What retention took of topics that had ended by then. */
  #endedThrough = 0;
  #endedAt = -1;

  constructor(source: PageSource, filters: FilterSet, kept: KeptBatches) {
    this.#source = source;
    this.#filters = filters;
    this.#kept = kept;
  }

  /**
   * What comes after the cursor, up to `through` at most: a page when memory has it; "reading" when the waiter will be told;
   * "full" when too many reads are in flight, or something else is to be done first. Throws what the store throws.
   */
  read(cursor: number, through: number, waiter: PageWaiter): Page | "reading" | "full" {
    const waiters = this.#reads.get(cursor);
    if (waiters !== undefined) {
      waiters.add(waiter);
      return "reading";
    }
    const { store, pageMessagesMax, pageBytesMax } = this.#source;
    const topics = this.#select();
    if (topics === null) return "full";
    const query: ReadQuery = {
      topics,
      after: cursor,
      through: Math.min(through, this.#kept.nextStart(cursor)),
      messagesMax: pageMessagesMax,
      bytesMax: pageBytesMax,
    };
    if ("ids" in query.topics && query.topics.ids.length === 0) {
      const batch = new DeliveryBatch(this.#filters, [], cursor, query.through);
      return { batch, trimmedThrough: this.#trimmedThrough(query, 0) };
    }
    const recent = store.readRecent(query);
    if (recent !== null) return this.#keep(query, recent);
    if (!canRead(this.#source)) return "full";
    void this.#readLate(query, waiter);
    return "reading";
  }

  /** `null`: in another turn. */
  #select(): TopicSelection | null {
    const { topics } = this.#source;
    const known = this.#selection;
    // A test on each topic holds for new ones too.
    if (known !== null && ("accepts" in known || this.#selectedAt === topics.arrivals)) return known;
    this.#selection = selectTopics(this.#filters, topics, (name) => {
      this.#matcher ??= matcherOf(this.#filters);
      return this.#matcher(name);
    });
    this.#selectedAt = topics.arrivals;
    return this.#selection;
  }

  /** What retention took of topics that are there, and of those that ended since. */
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
    this.#source.readsInFlight += 1;
    this.#source.bytesInFlight += bytes;
    let end: (waiter: PageWaiter) => void;
    try {
      const read = await store.read(query);
      // A topic may have gone after its messages were found, and somebody have joined the waiters since.
      const page = this.#keep(query, { ...read, messages: topics.remaining(read.messages) });
      end = (waiter) => waiter.landed(this, page);
    } catch (error) {
      end = (waiter) => waiter.readFailed(this, error);
    }
    this.#reads.delete(query.after);
    this.#source.readsInFlight -= 1;
    this.#source.bytesInFlight -= bytes;
    for (const waiter of waiters) end(waiter);
    this.#source.onReadEnded();
  }

  #keep(query: ReadQuery, page: ReadPage): Page {
    const { after, through } = query;
    assertInvariant(page.next > after, "the store must give pages that go on");
    const batch = new DeliveryBatch(this.#filters, page.messages, after, Math.min(page.next, through));
    const trimmedThrough = this.#trimmedThrough(query, page.trimmedThrough);
    this.#kept.add(batch, trimmedThrough, this.#source.budget);
    return { batch, trimmedThrough };
  }
}
