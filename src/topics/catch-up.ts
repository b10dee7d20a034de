/**
 * Serves subscribers that are behind the live stream, from cached batches or from the message store. The time
 * per turn and the concurrent reads are limited, so that a thousand replays do not stall the node.
 */

import type { Clock } from "../base/runtime/clock.js";
import { FlushTimer } from "./flush-timer.js";
import { type Page, PageReader, type PageSource } from "./page-reader.js";
import { RecentBatches } from "./recent-batches.js";
import type { Flusher, TopicBroker } from "./topic-broker.js";
import type { PresentTopics } from "./topic-selection.js";

/** A subscriber that is behind the live stream and has to catch up. */
export interface Straggler {
  /**
   * Delivers a few batches. Returns "more" if it needs another turn, "full" if it must wait for a free read
   * slot, or "done" if it will call `wake` itself when it has more to do.
   */
  pump(): "more" | "full" | "done";
}

/**
 * The size of the cache for pages read from the store, as a fraction of `recentBatchBytesMax`. It is a
 * separate cache, so that replays do not evict live batches.
 */
const PAGES_SHARE = 1 / 4;

/**
 * Limits on the concurrent store reads of all topic brokers, by memory (in full pages) and by count. The
 * store combines small reads.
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

export class CatchUp implements PageSource {
  readonly store: CatchUpOptions["store"];
  readonly topics: PresentTopics;
  readonly limits: CatchUpOptions["limits"];
  readonly budget: RecentBatches;
  /**
   * The timer that paces catch-up work. It is separate from the timer for live delivery, so that live
   * subscribers never wait for replays.
   */
  readonly timer: FlushTimer;
  readonly #clock: Clock;
  readonly #runnable = new Set<Straggler>();
  /** The subscribers that are waiting because too many reads are in flight. */
  readonly #blocked = new Set<Straggler>();
  /** Whether a catch-up turn is already queued in the scheduler. */
  #isQueued = false;
  #readsInFlight = 0;
  #bytesInFlight = 0;

  constructor({ store, topics, clock, limits }: CatchUpOptions, flusher: Flusher) {
    this.store = store;
    this.topics = topics;
    this.limits = limits;
    this.#clock = clock;
    this.budget = new RecentBatches(limits.recentBatchBytesMax * PAGES_SHARE);
    const turn = (): void => {
      this.#isQueued = false;
      flusher.run(() => this.turn());
    };
    this.timer = new FlushTimer({
      clock,
      delayMsMax: limits.flushDelayMsMax,
      // While messages are published, catching up takes a quarter of the time at most.
      restFactor: 3,
      turn: () => {
        if (this.#isQueued) return;
        this.#isQueued = clock.scheduler.isDue();
        if (this.#isQueued) clock.scheduler.later(turn, "catching up");
        else turn();
      },
    });
  }

  wake(straggler: Straggler): void {
    this.#runnable.add(straggler);
    this.timer.request();
  }

  remove(straggler: Straggler): void {
    this.#runnable.delete(straggler);
    this.#blocked.delete(straggler);
  }

  /**
   * Returns the cached batch that continues after `cursor`, or `null`. A batch with messages of a deleted
   * topic is evicted. A session backlog page may lack QoS 0 messages, so a reader that needs all messages
   * evicts it too, and can cache its own page instead.
   */
  keptAfter(broker: TopicBroker, cursor: number, isBacklog: boolean): Page | null {
    const kept = broker.kept.find(cursor);
    if (kept === null) return null;
    if ((isBacklog || kept.batch.skipped === null) && this.topics.holdAllOf(kept)) return kept;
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

  /** Releases the capacity of a finished read, and unblocks the subscriber that has waited longest. */
  readEnded(bytes: number): void {
    this.#readsInFlight -= 1;
    this.#bytesInFlight -= bytes;
    const [first] = this.#blocked;
    if (first !== undefined) {
      this.#blocked.delete(first);
      this.#runnable.add(first);
    }
    this.timer.request();
  }

  /** Serves subscribers round-robin until the turn's time is up. */
  turn(): void {
    const isOver = (): boolean => this.#clock.scheduler.isDue();
    const wanting: Straggler[] = [];
    this.#serve(this.#runnable, isOver, wanting);
    if (this.canRead) this.#serve(this.#blocked, () => !this.canRead || isOver(), wanting);
    for (const straggler of wanting) this.#runnable.add(straggler);
    if (this.#runnable.size > 0 || (this.canRead && this.#blocked.size > 0)) this.timer.request();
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
