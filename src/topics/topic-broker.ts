/**
 * Queues published messages and delivers them in batches.
 *
 * A `TopicBroker` queues the messages of one filter set. The `Flusher` flushes it immediately, or at the pace
 * of a `FlushTimer` if that saves writes. A flush turns the queue into one batch, delivers it to every live
 * subscription, and caches it for subscribers that are behind. Successive batches cover contiguous ranges of
 * positions.
 */

import { beginPiece, notePiece } from "../../common/job-notes.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import type { DurationHistogram } from "../base/runtime/metrics.js";
import { SmallSet } from "../base/topic-names/small-set.js";
import { bodyBytes, type StoredMessage, type TopicRef } from "../state-machine/effects.js";
import type { FilterSet } from "./filter-set.js";
import { FlushTimer } from "./flush-timer.js";
import type { PageReader } from "./page-reader.js";
import { BatchCache, RecentBatches } from "./recent-batches.js";
import { DeliveryBatch } from "./subscriber.js";

/**
 * The array that all empty queues share. Most queues are empty, and hold a single message when they are
 * flushed.
 */
const NOTHING: StoredMessage[] = [];

/**
 * The number of subscribers up to which it is not worth delaying a flush to save writes, or caching a batch
 * to save encodings.
 */
export const FEW_READERS = 8;

/** The methods of a subscription that its topic broker calls. */
export interface BrokerMember {
  /** Delivers a flushed batch. Called only for live subscriptions, not for those that are catching up. */
  take(batch: DeliveryBatch): void;
  /**
   * Notifies the subscription that its cursor has advanced over messages of other topics, which arrived while
   * a flush was paused.
   */
  moved(): void;
  /**
   * Notifies the subscription that a snapshot added messages that were never queued, so it has to read them
   * from the store.
   */
  skipped(): void;
  topicDeleted(): void;
  close(): void;
}

export class TopicBroker {
  readonly filters: FilterSet;
  readonly cache = new BatchCache();
  /** All subscriptions of this broker. `live` is the subset that is not catching up. */
  readonly members = new SmallSet<BrokerMember>();
  readonly live = new SmallSet<BrokerMember>();
  /** The reader for catching up from the store. `CatchUp` sets it while a subscriber is behind. */
  pages: PageReader | null = null;
  readonly #flusher: Flusher;
  /** The position up to which every matching message has been flushed. */
  #flushedThrough: number;
  #queue = NOTHING;
  #queueBytes = 0;
  /**
   * The time at which the oldest queued message arrived or, if the queue is empty, at which the last flush
   * ended.
   */
  #sinceMs = Number.NEGATIVE_INFINITY;
  /** Whether the queue waits for the flush timer instead of being flushed immediately. */
  #isPaced = false;
  /** The position before the first message of the flush in progress, or `null` if there is no such flush. */
  #flushingAbove: number | null = null;
  /**
   * The iterator that resumes a flush which was paused between two subscribers, or `null` if none is paused.
   */
  #paused: Iterator<void> | null = null;

  constructor(filters: FilterSet, flusher: Flusher) {
    this.filters = filters;
    this.#flusher = flusher;
    this.#flushedThrough = flusher.publishedThrough;
  }

  goesLive(subscription: BrokerMember): void {
    this.live.add(subscription);
    if (this.live.size < this.members.size) return;
    // Drop the cached pages of a sole subscriber. Its filters are usually unique, so no other subscriber will
    // read them.
    if (this.members.size === 1) this.pages?.dropCached();
    this.pages = null;
  }

  get flushedThrough(): number {
    return this.#flushedThrough;
  }

  /** The position up to which every matching message is queued, being flushed or already flushed. */
  get queuedThrough(): number {
    const isEmpty = this.#queue.length === 0 && this.#flushingAbove === null;
    return isEmpty ? this.#flushedThrough : this.#flusher.publishedThrough;
  }

  get queuedMessages(): number {
    return this.#queue.length;
  }

  get queuedBytes(): number {
    return this.#queueBytes;
  }

  /**
   * The position up to which live subscribers have received every matching message. It is the newest
   * published position if the queue is empty.
   */
  get servedThrough(): number {
    if (this.#flushingAbove !== null) return this.#flushingAbove;
    const first = this.#queue[0];
    return first === undefined ? this.#flusher.publishedThrough : first.position - 1;
  }

  /**
   * Queues a message and schedules a flush. `isForMany` means that it has more than `FEW_READERS` subscribers
   * across all brokers. The flush is then delayed to collect a larger batch, unless the last flush was so
   * long ago that another message is unlikely to arrive in time.
   */
  enqueue(message: StoredMessage, isForMany: boolean, nowMs: number): void {
    const flusher = this.#flusher;
    const wasFull = this.#isFull;
    if (this.#queue.length === 0) {
      const isRecent = this.isPaused || nowMs - this.#sinceMs < flusher.options.limits.flushDelayMsMax;
      this.#isPaced = isForMany && isRecent;
      this.#sinceMs = nowMs;
      this.#queue = [message];
      // If a flush is paused, the next flush is requested only when it has ended, so that the pacing delay
      // starts then.
      if (!this.isPaused) this.#askForFlush();
    } else {
      this.#queue.push(message);
      if (this.#isPaced && !isForMany) flusher.flushPromptly(this);
      this.#isPaced &&= isForMany;
    }
    this.#queueBytes += bodyBytes(message);
    if (this.#isPaced && !wasFull && this.#isFull) flusher.flushFull(this);
  }

  get isPaused(): boolean {
    return this.#paused !== null;
  }

  /**
   * Delivers all queued messages to the live subscribers, finishing a paused flush first. A reentrant call
   * does nothing.
   */
  flush(): void {
    if (this.isPaused) this.flushSome(Number.POSITIVE_INFINITY);
    this.flushSome(Number.POSITIVE_INFINITY);
  }

  /**
   * Starts or resumes a flush, and pauses it after `readersMax` subscribers. Returns the number of
   * subscribers served.
   */
  flushSome(readersMax: number): number {
    const wasPaused = this.isPaused;
    if (!wasPaused && (this.#queue.length === 0 || this.#flushingAbove !== null)) return 0;
    const steps = this.#paused ?? this.#deliver();
    this.#paused = null;
    let readers = 0;
    while (readers < readersMax && steps.next().done !== true) readers += 1;
    if (readers === readersMax) this.#paused = steps;
    else if (wasPaused) this.#afterPause();
    return readers;
  }

  /**
   * Advances over the messages up to `position`, which arrived in a snapshot and bypassed the queue.
   * Subscribers read them from the store.
   */
  skip(position: number): void {
    this.flush();
    for (const subscription of [...this.members]) subscription.skipped();
    this.#flushedThrough = position;
  }

  /**
   * Handles the deletion of the broker's only topic: delivers its queued messages and closes the
   * subscriptions.
   */
  topicDeleted(topic: TopicRef): void {
    this.#queue = this.#queue.filter((message) => message.topic.id === topic.id);
    this.flush();
    for (const subscription of [...this.members]) subscription.topicDeleted();
  }

  close(): void {
    this.#queue = NOTHING;
    this.#queueBytes = 0;
    this.cache.close();
  }

  get #isFull(): boolean {
    const { limits } = this.#flusher.options;
    return this.#queueBytes > limits.flushBytesMax || this.#queue.length > limits.flushMessagesMax;
  }

  #afterPause(): void {
    if (this.#queue.length > 0) this.#askForFlush();
    else if (this.servedThrough > this.#flushedThrough)
      for (const subscription of this.live) subscription.moved();
  }

  #askForFlush(): void {
    if (this.#isPaced) this.#flusher.flushPaced(this);
    else this.#flusher.flushPromptly(this);
  }

  /**
   * Delivers the queued messages to the live subscribers. Yields after each subscriber, so that the flush can
   * be paused.
   */
  *#deliver(): Generator<void> {
    const queue = this.#queue;
    const { options, publishedThrough } = this.#flusher;
    const { flushBytesMax, flushMessagesMax } = options.limits;
    // Split a very large queue into several batches. A single log entry can exceed the batch limits.
    const isLarge = this.#queueBytes > 2 * flushBytesMax || queue.length > 2 * flushMessagesMax;
    const wasLive = this.live.size > 0;
    const queuedSinceMs = this.#sinceMs;
    this.#queue = NOTHING;
    this.#queueBytes = 0;
    this.#flushingAbove = (queue[0]?.position ?? 0) - 1;
    let from = 0;
    let bytes = 0;
    for (const [index, message] of isLarge ? queue.entries() : []) {
      bytes += bodyBytes(message);
      if (index === from || (bytes <= flushBytesMax && index - from < flushMessagesMax)) continue;
      yield* this.#handOver(queue.slice(from, index), message.position - 1);
      [from, bytes] = [index, bodyBytes(message)];
    }
    yield* this.#handOver(from === 0 ? queue : queue.slice(from), publishedThrough);
    this.#flushingAbove = null;
    const nowMs = options.clock.monotonicMs();
    if (this.#queue.length === 0) this.#sinceMs = nowMs;
    if (wasLive) options.metrics.deliverySeconds.observe((nowMs - queuedSinceMs) / 1000);
  }

  *#handOver(messages: readonly StoredMessage[], through: number): Generator<void> {
    const batch = new DeliveryBatch(this.filters, messages, this.#flushedThrough, through);
    this.#flushedThrough = through;
    // Cache the batch before delivering it, because a subscriber that is behind may need it while the flush
    // is paused.
    const isShared = this.members.size > FEW_READERS;
    if (isShared) this.cache.add(batch, 0, this.#flusher.recent);
    for (const subscription of this.live) yield subscription.take(batch);
    if (isShared) this.cache.reweigh(batch);
    else if (this.members.size > this.live.size) this.cache.add(batch, 0, this.#flusher.recent);
  }
}

export interface FlusherOptions {
  readonly clock: Clock;
  readonly limits: Readonly<
    Record<
      "flushBytesMax" | "flushMessagesMax" | "flushReadersMax" | "flushDelayMsMax" | "recentBatchBytesMax",
      number
    >
  >;
  readonly metrics: { readonly deliverySeconds: DurationHistogram };
  /** Position of the newest message in the store. */
  readonly head: () => number;
  /**
   * Called when the messages up to `position` arrived in a snapshot. It must call `skip` on every topic
   * broker.
   */
  readonly onSkipped: (position: number) => void;
  readonly onTurnEnded: () => void;
  readonly onError: (error: unknown) => void;
}

/**
 * Flushes the brokers that have messages queued, and tracks how far the stream has passed through the queues.
 */
export class Flusher {
  readonly options: FlusherOptions;
  readonly recent: RecentBatches;
  readonly timer: FlushTimer;
  /**
   * The position up to which every message has been queued or skipped. It equals the newest known position,
   * except during `onSkipped`.
   */
  publishedThrough = 0;
  /**
   * Whether a flush or catch-up turn is running, in which case a call may be a reentrant call from a sink.
   */
  isActive = false;
  #head = 0;
  #isStopped = false;
  /**
   * The brokers waiting for a delayed flush (`#paced`), an urgent flush (`#full`) or an immediate flush
   * (`#prompt`). A broker may be listed more than once, or be empty by the time it is flushed.
   */
  readonly #paced: TopicBroker[] = [];
  readonly #full: TopicBroker[] = [];
  readonly #prompt: TopicBroker[] = [];
  /**
   * The remaining brokers of the flushes that yielded to the event loop and wait for the scheduler to resume
   * them.
   */
  readonly #unfinished = new Set<TopicBroker[]>();
  #cancelPrompt: Cancel | null = null;

  constructor(options: FlusherOptions) {
    const { clock, limits } = options;
    this.options = options;
    this.recent = new RecentBatches(limits.recentBatchBytesMax, () => clock.monotonicMs());
    this.timer = new FlushTimer({
      clock,
      delayMsMax: limits.flushDelayMsMax,
      // While messages are published, flushes take an eighth of the time at most.
      restFactor: 7,
      // Remove duplicates. A broker that is listed twice would start its next flush as soon as a paused flush
      // ends, and leave no CPU time for publishers.
      turn: () => this.run(() => this.#flushInPieces([...new Set(this.#paced.splice(0))])),
      // Flush full queues without yielding. This applies backpressure to publishers, so that the queues
      // cannot grow without bound.
      urgentTurn: () => this.run(() => flushEach(this.#full)),
    });
  }

  /**
   * Advances the stream head over the positions `first` to `last`, which are about to be queued. Returns
   * false if they were already skipped.
   */
  advance(first: number, last: number): boolean {
    if (last <= this.#head) return false;
    this.#head = last;
    if (first > this.publishedThrough + 1) this.options.onSkipped(first - 1);
    this.publishedThrough = last;
    return true;
  }

  /**
   * Returns the position of the stream head. The store is ahead of the queues at startup and after a
   * snapshot, so unless a turn is running this first skips to the store's position, which may call sinks.
   */
  presentHead(): number {
    const head = this.options.head();
    // Advance with an empty range, which marks all positions up to `head` that were not queued as skipped.
    if (!this.isActive) this.advance(head + 1, head);
    return this.#head;
  }

  /** Schedules a flush of the broker after the timer's pacing delay. */
  flushPaced(broker: TopicBroker): void {
    this.#paced.push(broker);
    this.timer.request();
  }

  /**
   * Schedules a flush without delay for a broker whose queue is full. Its duration still counts towards the
   * next pacing delay.
   */
  flushFull(broker: TopicBroker): void {
    this.#full.push(broker);
    this.timer.requestUrgent();
  }

  /** Flushes the broker at the end of this turn of the event loop. */
  flushPromptly(broker: TopicBroker): void {
    this.#prompt.push(broker);
    this.#cancelPrompt ??= this.options.clock.soon(this.#promptTurn);
  }

  flushAll(): void {
    for (const brokers of this.#unfinished) flushEach(brokers);
    flushEach(this.#prompt);
    flushEach(this.#paced);
  }

  stop(): void {
    this.#isStopped = true;
    this.timer.stop();
    this.#cancelPrompt?.();
  }

  /** Immediately runs a task that calls sinks, within the current delivery turn or else as an extra turn. */
  now(task: () => void): void {
    if (this.isActive) task();
    else this.timer.measured(() => this.run(task));
  }

  /** Runs one turn of flushing or catching up. */
  run(task: () => void): void {
    // Do nothing after `stop`, because a turn that the scheduler deferred may run after the store is closed.
    if (this.#isStopped) return;
    const startMs = beginPiece();
    this.presentHead();
    this.isActive = true;
    try {
      task();
    } catch (error) {
      this.options.onError(error);
    } finally {
      this.isActive = false;
      this.options.onTurnEnded();
      notePiece("delivery", startMs);
    }
  }

  readonly #promptTurn = (): void => {
    this.#cancelPrompt = null;
    this.run(() => this.#flushInPieces(this.#prompt.splice(0)));
  };

  #flushInPieces(brokers: TopicBroker[]): void {
    const { clock, limits } = this.options;
    let left = limits.flushReadersMax;
    let done = 0;
    for (const broker of brokers) {
      left -= broker.flushSome(left);
      if (broker.isPaused) break;
      done += 1;
    }
    if (done === brokers.length) return;
    const rest = brokers.slice(done);
    this.#unfinished.add(rest);
    clock.scheduler.later(() => {
      this.#unfinished.delete(rest);
      this.now(() => this.#flushInPieces(rest));
    }, "delivery");
  }
}

/**
 * Flushes the brokers in the list. The list is emptied first, because a sink may cause a broker to be added
 * again.
 */
function flushEach(brokers: TopicBroker[]): void {
  for (const broker of brokers.splice(0)) broker.flush();
}
