/**
 * Serves subscribers that are behind, from kept batches or pages of the store. Turns and concurrent reads are bounded,
 * so that a thousand replays do not hold up the node.
 */

import { assertInvariant } from "../errors.js";
import type { Clock } from "../runtime/clock.js";
import type { MessageStore, ReadPage, ReadQuery, TopicSelection } from "../store/message-store.js";
import type { FilterSet } from "./filter-set.js";
import { type KeptBatches, RecentBatches } from "./recent-batches.js";
import { DeliveryBatch } from "./subscriber.js";
import { type Flusher, FlushScheduler, type TopicBroker } from "./topic-broker.js";
import { matcherOf, type PresentTopics, selectTopics } from "./topic-selection.js";

/** A subscriber that is behind. */
export interface Straggler {
  /** Takes a few steps. "more": needs another turn; "full": waits for a free read; "done": will call `wake` itself. */
  pump(): "more" | "full" | "done";
}

/** Length of one turn of catching up, and so the longest that it delays publishers. */
const CATCH_UP_MS_PER_TURN = 1;

/** While messages are published, catching up takes a quarter of the time at most. */
const REST_FACTOR = 3;

/** Pages from the store have their own budget, this fraction of `recentBatchBytesMax`, so that they evict no live batches. */
const PAGES_SHARE = 1 / 4;

/** Limits on the concurrent reads of all brokers, by memory and by number. The store combines small reads. */
const FULL_PAGES_IN_FLIGHT_MAX = 16;
const READS_IN_FLIGHT_MAX = 128;

export interface CatchUpOptions {
  readonly store: Pick<MessageStore, "read" | "readRecent" | "pageBytes">;
  readonly topics: PresentTopics;
  readonly clock: Clock;
  readonly limits: Readonly<
    Record<
      "flushDelayMsMax" | "recentBatchBytesMax" | "catchUpPageBytesMax" | "catchUpPageMessagesMax",
      number
    >
  >;
}

export class CatchUp {
  readonly store: CatchUpOptions["store"];
  readonly topics: PresentTopics;
  readonly limits: CatchUpOptions["limits"];
  readonly budget: RecentBatches;
  /** Separate from the flusher's, so that live subscribers never wait for replays. */
  readonly scheduler: FlushScheduler;
  readonly #clock: Clock;
  readonly #runnable = new Set<Straggler>();
  /** Subscribers that could go on if fewer reads were in flight. */
  readonly #blocked = new Set<Straggler>();
  #readsInFlight = 0;
  #bytesInFlight = 0;

  constructor({ store, topics, clock, limits }: CatchUpOptions, flusher: Flusher) {
    this.store = store;
    this.topics = topics;
    this.limits = limits;
    this.#clock = clock;
    this.budget = new RecentBatches(limits.recentBatchBytesMax * PAGES_SHARE);
    this.scheduler = new FlushScheduler({
      clock,
      delayMsMax: limits.flushDelayMsMax,
      restFactor: REST_FACTOR,
      turn: () => flusher.run(() => this.turn()),
    });
  }

  wake(straggler: Straggler): void {
    this.#runnable.add(straggler);
    this.scheduler.request();
  }

  remove(straggler: Straggler): void {
    this.#runnable.delete(straggler);
    this.#blocked.delete(straggler);
  }

  /** The kept batch that continues after a cursor, or `null`. Drops a batch with messages of a deleted topic. */
  keptAfter(broker: TopicBroker, cursor: number): Page | null {
    const kept = broker.kept.find(cursor);
    if (kept === null || this.topics.holdAllOf(kept)) return kept;
    broker.kept.remove(kept);
    return null;
  }

  readerOf(broker: TopicBroker): PageReader {
    broker.pages ??= new PageReader(this, broker.filters, broker.kept);
    return broker.pages;
  }

  get canRead(): boolean {
    const bytesMax = FULL_PAGES_IN_FLIGHT_MAX * this.limits.catchUpPageBytesMax;
    return this.#readsInFlight < READS_IN_FLIGHT_MAX && this.#bytesInFlight < bytesMax;
  }

  readBegan(bytes: number): void {
    this.#readsInFlight += 1;
    this.#bytesInFlight += bytes;
  }

  /** The subscriber that was blocked first becomes runnable. */
  readEnded(bytes: number): void {
    this.#readsInFlight -= 1;
    this.#bytesInFlight -= bytes;
    const [first] = this.#blocked;
    if (first !== undefined) {
      this.#blocked.delete(first);
      this.#runnable.add(first);
    }
    this.scheduler.request();
  }

  /** Serves subscribers round-robin until the turn's time is up. */
  turn(): void {
    const endMs = this.#clock.monotonicMs() + CATCH_UP_MS_PER_TURN;
    const isOver = (): boolean => this.#clock.monotonicMs() >= endMs;
    const wanting: Straggler[] = [];
    this.#serve(this.#runnable, isOver, wanting);
    if (this.canRead) this.#serve(this.#blocked, () => !this.canRead || isOver(), wanting);
    for (const straggler of wanting) this.#runnable.add(straggler);
    if (this.#runnable.size > 0 || (this.canRead && this.#blocked.size > 0)) this.scheduler.request();
  }

  #serve(queue: Set<Straggler>, isOver: () => boolean, wanting: Straggler[]): void {
    for (const straggler of queue) {
      queue.delete(straggler);
      const outcome = straggler.pump();
      if (outcome === "more") wanting.push(straggler);
      else if (outcome === "full") this.#blocked.add(straggler);
      if (isOver()) return;
    }
  }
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
  readonly #catchUp: CatchUp;
  readonly #filters: FilterSet;
  readonly #kept: KeptBatches;
  /** Created lazily: most selections list their topics by id. */
  #matcher: ((name: string) => boolean) | null = null;
  /** Reads in flight by the cursor they start from. */
  readonly #reads = new Map<number, Set<PageWaiter>>();
  #selection: TopicSelection | null = null;
  /** `PresentTopics.arrivals` when the selection was made. */
  #selectedAt = 0;
  /** Caches `TopicDirectory.endedThrough` while `PresentTopics.departures` equals `#endedAt`. */
  #endedThrough = 0;
  #endedAt = -1;

  constructor(catchUp: CatchUp, filters: FilterSet, kept: KeptBatches) {
    this.#catchUp = catchUp;
    this.#filters = filters;
    this.#kept = kept;
  }

  /**
   * The page after the cursor, up to `through`, if it is in memory. Otherwise "reading" (the waiter will be called) or
   * "full" (try again: too many reads are in flight, or the topic names are still being sorted). Errors of the store
   * are passed on.
   */
  read(cursor: number, through: number, waiter: PageWaiter): Page | "reading" | "full" {
    const waiters = this.#reads.get(cursor);
    if (waiters !== undefined) {
      waiters.add(waiter);
      return "reading";
    }
    const { store, limits } = this.#catchUp;
    const topics = this.#select();
    if (topics === null) return "full";
    const query: ReadQuery = {
      topics,
      after: cursor,
      through: Math.min(through, this.#kept.nextStart(cursor)),
      messagesMax: limits.catchUpPageMessagesMax,
      bytesMax: limits.catchUpPageBytesMax,
    };
    if ("ids" in query.topics && query.topics.ids.length === 0) {
      const batch = new DeliveryBatch(this.#filters, [], cursor, query.through);
      return { batch, trimmedThrough: this.#trimmedThrough(query, 0) };
    }
    const recent = store.readRecent(query);
    if (recent !== null) return this.#keep(query, recent);
    if (!this.#catchUp.canRead) return "full";
    void this.#readLate(query, waiter);
    return "reading";
  }

  dropKept(): void {
    this.#kept.removeAllOf(this.#catchUp.budget);
  }

  /** `null` while the topic names are still being sorted. */
  #select(): TopicSelection | null {
    const { topics } = this.#catchUp;
    const known = this.#selection;
    // A predicate also covers topics that were created since.
    if (known !== null && ("accepts" in known || this.#selectedAt === topics.arrivals)) return known;
    this.#selection = selectTopics(this.#filters, topics, (name) => {
      this.#matcher ??= matcherOf(this.#filters);
      return this.#matcher(name);
    });
    this.#selectedAt = topics.arrivals;
    return this.#selection;
  }

  /** The highest trimmed position in the range, over present and ended topics. */
  #trimmedThrough({ after, through }: ReadQuery, ofPresent: number): number {
    const { directory, departures } = this.#catchUp.topics;
    if (this.#endedAt !== departures) {
      this.#endedThrough = directory.endedThrough(this.#filters);
      this.#endedAt = departures;
    }
    const ofEnded = this.#endedThrough > after ? this.#endedThrough : 0;
    return Math.min(Math.max(ofPresent, ofEnded), through);
  }

  async #readLate(query: ReadQuery, first: PageWaiter): Promise<void> {
    const { store, topics } = this.#catchUp;
    const bytes = store.pageBytes(query);
    const waiters = new Set([first]);
    this.#reads.set(query.after, waiters);
    this.#catchUp.readBegan(bytes);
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
    this.#catchUp.readEnded(bytes);
  }

  #keep(query: ReadQuery, page: ReadPage): Page {
    const { after, through } = query;
    assertInvariant(page.next > after, "the store must give pages that go on");
    const batch = new DeliveryBatch(this.#filters, page.messages, after, Math.min(page.next, through));
    const trimmedThrough = this.#trimmedThrough(query, page.trimmedThrough);
    this.#kept.add(batch, trimmedThrough, this.#catchUp.budget);
    return { batch, trimmedThrough };
  }
}
