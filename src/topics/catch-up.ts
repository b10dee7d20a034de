/**
 * Serves subscribers that are behind the live stream, from cached batches or from the message store. The time
 * per turn and the concurrent reads are limited, so that a thousand replays do not stall the node.
 */

import type { Clock } from "../base/runtime/clock.ts";
import { FlushTimer } from "./flush-timer.ts";
import { type CatchUpPage, PageReader, type PageSource } from "./page-reader.ts";
import { RecentBatches } from "./recent-batches.ts";
import { SelectionCache } from "./selection-cache.ts";
import type { Flusher, TopicBroker } from "./topic-broker.ts";
import type { PresentTopics } from "./topic-selection.ts";

/** A subscriber that is behind the live stream and has to catch up. */
export interface LaggingSubscriber {
  /**
   * Delivers the next few batches of messages to a subscriber that is catching up. Returns:
   * - "more" if it should be called again.
   * - "full" if it must wait because too many store reads are in flight.
   * - "done" if it need not be called until the subscriber asks with `SubscriberCatchUp.wake`.
   */
  pump(): "more" | "full" | "done";
}

/**
 * The size of the cache of stored messages read for lagging subscribers, as a fraction of
 * `recentBatchBytesMax`, the size of the cache of newly published messages. The caches are separate, so that
 * a long replay cannot evict the new messages.
 */
const PAGES_RATIO = 1 / 4;

/**
 * Limits on the concurrent disk reads for all subscribers that are catching up. Together, the reads may use
 * as much memory as `FULL_PAGES_IN_FLIGHT_MAX` full pages of messages. If they are small, up to
 * `READS_IN_FLIGHT_MAX` may run at once, which lets the store merge them into fewer system calls.
 */
const FULL_PAGES_IN_FLIGHT_MAX = 16;
const READS_IN_FLIGHT_MAX = 128;

export interface CatchUpOptions {
  readonly store: PageSource["store"];
  readonly topics: PresentTopics;
  readonly clock: Clock;
  readonly limits: Readonly<
    Record<
      "flushDelayMsMax" | "recentBatchBytesMax" | "catchUpPageBytesMax" | "catchUpPageMessagesMax",
      number
    >
  >;
}

export class SubscriberCatchUp implements PageSource {
  readonly store: CatchUpOptions["store"];
  readonly topics: PresentTopics;
  readonly limits: CatchUpOptions["limits"];
  readonly budget: RecentBatches;
  readonly selections: PageSource["selections"];
  /**
   * The timer that paces catch-up work. It is separate from the timer for live delivery, so that live
   * subscribers never wait for replays.
   */
  readonly timer: FlushTimer;
  endedAtMost = 0;
  readonly #clock: Clock;
  readonly #runnable = new Set<LaggingSubscriber>();
  /** The subscribers that are waiting because too many reads are in flight. */
  readonly #blocked = new Set<LaggingSubscriber>();
  /** Whether the next round of deliveries to lagging subscribers is already queued in the scheduler. */
  #isQueued = false;
  #readsInFlight = 0;
  #bytesInFlight = 0;
  /** The size of the pages that have been read, and that wait for their subscribers' turn. */
  #bytesLanded = 0;

  constructor({ store, topics, clock, limits }: CatchUpOptions, flusher: Flusher) {
    this.store = store;
    this.topics = topics;
    this.limits = limits;
    this.#clock = clock;
    this.budget = new RecentBatches(limits.recentBatchBytesMax * PAGES_RATIO);
    this.selections = new SelectionCache(topics, flusher.shares.cacheBytes);
    const turn = (): void => {
      this.#isQueued = false;
      flusher.run(() => this.turn());
    };
    this.timer = new FlushTimer({
      clock,
      delayMsMax: limits.flushDelayMsMax,
      // While clients are publishing, pause three times as long as each delivery to lagging subscribers took,
      // up to `flushDelayMsMax`. Below that cap, those deliveries use at most a quarter of the time.
      restFactor: 3,
      turn: () => {
        if (this.#isQueued) return;
        this.#isQueued = clock.scheduler.isDue();
        if (this.#isQueued) clock.scheduler.later(turn, "catching up");
        else turn();
      },
    });
  }

  wake(subscriber: LaggingSubscriber): void {
    this.#runnable.add(subscriber);
    this.timer.request();
  }

  remove(subscriber: LaggingSubscriber): void {
    this.#runnable.delete(subscriber);
    this.#blocked.delete(subscriber);
  }

  /**
   * Returns the cached batch with the next messages for a subscriber at the position `cursor`, or `null`.
   * `isBacklog` means that the subscriber is a reconnected session that skips QoS 0 messages.
   *
   * An unusable batch is evicted, so that a new read can take its place. A batch is unusable if it has
   * messages of a deleted topic, or may lack QoS 0 messages that this subscriber needs.
   */
  cachedAfter(broker: TopicBroker, cursor: number, isBacklog: boolean): CatchUpPage | null {
    const cached = broker.cache.find(cursor);
    if (cached === null) return null;
    if ((isBacklog || cached.batch.skipped === null) && this.topics.hasAllTopicsOf(cached)) return cached;
    broker.cache.remove(cached);
    return null;
  }

  readerOf(broker: TopicBroker): PageReader {
    broker.pages ??= new PageReader(this, broker.filters, broker.cache);
    return broker.pages;
  }

  get canRead(): boolean {
    const bytesMax = FULL_PAGES_IN_FLIGHT_MAX * this.limits.catchUpPageBytesMax;
    return this.#readsInFlight < READS_IN_FLIGHT_MAX && this.#bytesInFlight + this.#bytesLanded < bytesMax;
  }

  readBegan(bytes: number): void {
    this.#readsInFlight += 1;
    this.#bytesInFlight += bytes;
  }

  /**
   * Records that a store read, for which `bytes` of memory were reserved, has finished. Wakes the subscriber
   * that has waited longest to start a read of its own.
   */
  readEnded(bytes: number): void {
    this.#readsInFlight -= 1;
    this.#bytesInFlight -= bytes;
    // The page stays in memory until its subscribers have had their turn, so its release queues behind them.
    this.#bytesLanded += bytes;
    this.#runnable.add({
      pump: () => {
        this.#bytesLanded -= bytes;
        return "done";
      },
    });
    const [first] = this.#blocked;
    if (first !== undefined) {
      this.#blocked.delete(first);
      this.#runnable.add(first);
    }
    this.timer.request();
  }

  /**
   * Delivers messages round-robin to the subscribers that are catching up, until it is time to yield to the
   * event loop. Schedules itself again if work remains.
   */
  turn(): void {
    const isOver = (): boolean => this.#clock.scheduler.isDue();
    const wanting: LaggingSubscriber[] = [];
    this.#serve(this.#runnable, isOver, wanting);
    if (this.canRead) this.#serve(this.#blocked, () => !this.canRead || isOver(), wanting);
    for (const subscriber of wanting) this.#runnable.add(subscriber);
    if (this.#runnable.size > 0 || (this.canRead && this.#blocked.size > 0)) this.timer.request();
  }

  #serve(queue: Set<LaggingSubscriber>, isOver: () => boolean, wanting: LaggingSubscriber[]): void {
    for (const subscriber of queue) {
      queue.delete(subscriber);
      const outcome = subscriber.pump();
      if (outcome === "more") wanting.push(subscriber);
      else if (outcome === "full") this.#blocked.add(subscriber);
      if (isOver()) return;
    }
  }
}
