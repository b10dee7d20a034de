/**
 * From queue to batch. A `TopicBroker` queues the messages of one filter set; the `Flusher` has it flush at once, or at the
 * pace of a `FlushTimer` where that saves writes. A flush turns the queue into one batch, hands it to every live
 * subscription and keeps it for subscribers that are behind. The ranges of successive batches touch.
 */

import { beginPiece, notePiece } from "../../common/job-notes.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import type { Timing } from "../base/runtime/metrics.js";
import { SmallSet } from "../base/topic-names/small-set.js";
import { bodyBytes, type StoredMessage, type TopicRef } from "../state-machine/effects.js";
import type { FilterSet } from "./filter-set.js";
import { FlushTimer } from "./flush-timer.js";
import type { PageReader } from "./page-reader.js";
import { KeptBatches, RecentBatches } from "./recent-batches.js";
import { DeliveryBatch } from "./subscriber.js";

/** Shared by all empty queues: most are empty, and hold a single message when they are flushed. */
const NOTHING: StoredMessage[] = [];

/** For so few subscribers, a wait that saves writes or a kept batch that saves encodings costs more than it gains. */
export const FEW_READERS = 8;

/** A subscription, as its broker sees it. */
export interface BrokerMember {
  /** Only a live member is handed the batches. */
  take(batch: DeliveryBatch): void;
  /** Its cursor has followed messages of other topics, which came while a flush was paused. */
  moved(): void;
  /** A snapshot has brought messages that were never queued. */
  skipped(): void;
  topicDeleted(): void;
  close(): void;
}

export class TopicBroker {
  readonly filters: FilterSet;
  readonly kept = new KeptBatches();
  /** All subscriptions; `live` has the ones that are not behind. */
  readonly members = new SmallSet<BrokerMember>();
  readonly live = new SmallSet<BrokerMember>();
  /** Set by `CatchUp` while a subscriber is behind. */
  pages: PageReader | null = null;
  readonly #flusher: Flusher;
  /** Every match up to this position was flushed. */
  #flushedThrough: number;
  #queue = NOTHING;
  #queueBytes = 0;
  /** When the queue got its first message; while it is empty, when the last flush ended. */
  #sinceMs = Number.NEGATIVE_INFINITY;
  /** The queue waits for the paced turn. */
  #isPaced = false;
  /** During a flush, the position before its first message. */
  #flushingAbove: number | null = null;
  /** The rest of a flush that has stopped between two subscribers. */
  #paused: Iterator<void> | null = null;

  constructor(filters: FilterSet, flusher: Flusher) {
    this.filters = filters;
    this.#flusher = flusher;
    this.#flushedThrough = flusher.publishedThrough;
  }

  goesLive(subscription: BrokerMember): void {
    this.live.add(subscription);
    if (this.live.size < this.members.size) return;
    // The filters of a lone subscriber are mostly its own, so no other will come for its pages.
    if (this.members.size === 1) this.pages?.dropKept();
    this.pages = null;
  }

  get flushedThrough(): number {
    return this.#flushedThrough;
  }

  /** Every match up to this position is queued, being flushed or flushed. */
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

  /** Live subscribers have every match up to this position: the head, if the queue is empty. */
  get servedThrough(): number {
    if (this.#flushingAbove !== null) return this.#flushingAbove;
    const first = this.#queue[0];
    return first === undefined ? this.#flusher.publishedThrough : first.position - 1;
  }

  /**
   * `isForMany`: more than `FEW_READERS` get the message, from this broker and others. It then waits for a fuller flush,
   * unless the last flush is so long ago that no further message is likely to join it.
   */
  enqueue(message: StoredMessage, isForMany: boolean, nowMs: number): void {
    const flusher = this.#flusher;
    const wasFull = this.#isFull;
    if (this.#queue.length === 0) {
      const isRecent = this.isPaused || nowMs - this.#sinceMs < flusher.options.limits.flushDelayMsMax;
      this.#isPaced = isForMany && isRecent;
      this.#sinceMs = nowMs;
      this.#queue = [message];
      // The rest before the next flush begins when the paused one has ended.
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

  /** Delivers all that is left to the live subscribers. A reentrant call does nothing. */
  flush(): void {
    if (this.isPaused) this.flushSome(Number.POSITIVE_INFINITY);
    this.flushSome(Number.POSITIVE_INFINITY);
  }

  /** Begins a flush or goes on with a paused one, and pauses after `readersMax` subscribers. Returns how many it has served. */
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

  /** Messages up to `position` came with a snapshot, past the queue: subscribers read them from the store. */
  skip(position: number): void {
    this.flush();
    for (const subscription of [...this.members]) subscription.skipped();
    this.#flushedThrough = position;
  }

  /** The broker's only topic was deleted: delivers its queued messages and ends the subscriptions. */
  topicDeleted(topic: TopicRef): void {
    this.#queue = this.#queue.filter((message) => message.topic.id === topic.id);
    this.flush();
    for (const subscription of [...this.members]) subscription.topicDeleted();
  }

  close(): void {
    this.#queue = NOTHING;
    this.#queueBytes = 0;
    this.kept.close();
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

  /** Yields after each subscriber. */
  *#deliver(): Generator<void> {
    const queue = this.#queue;
    const { options, publishedThrough } = this.#flusher;
    const { flushBytesMax, flushMessagesMax } = options.limits;
    // One log entry may hold more than a batch should.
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
    // Kept first, because a subscriber that is behind may come for it while the flush is paused.
    const isShared = this.members.size > FEW_READERS;
    if (isShared) this.kept.add(batch, 0, this.#flusher.recent);
    for (const subscription of this.live) yield subscription.take(batch);
    if (isShared) this.kept.reweigh(batch);
    else if (this.members.size > this.live.size) this.kept.add(batch, 0, this.#flusher.recent);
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
  readonly metrics: { readonly deliverySeconds: Timing };
  /** Position of the newest message in the store. */
  readonly head: () => number;
  /** Positions up to this one came with a snapshot: every broker has to `skip` them. */
  readonly onSkipped: (position: number) => void;
  readonly onTurnEnded: () => void;
  readonly onError: (error: unknown) => void;
}

/** Flushes the brokers that have messages queued, and tracks how far the stream has passed through the queues. */
export class Flusher {
  readonly options: FlusherOptions;
  readonly recent: RecentBatches;
  readonly timer: FlushTimer;
  /** Every match up to here was queued or skipped. Equals the head, except during `onSkipped`. */
  publishedThrough = 0;
  /** A turn is running, so a call may come from within a sink. */
  isActive = false;
  #head = 0;
  #isStopped = false;
  /** By the turn that they wait for. A broker may be listed again, or be empty by then. */
  readonly #paced: TopicBroker[] = [];
  readonly #full: TopicBroker[] = [];
  readonly #prompt: TopicBroker[] = [];
  /** These wait for the scheduler. */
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
      // Listed twice, a broker would begin its next flush as soon as a paused one ends, and publishers would get no rest.
      turn: () => this.run(() => this.#flushInPieces([...new Set(this.#paced.splice(0))])),
      // In one piece: publishers have to wait for it, or the queues would grow without bound.
      urgentTurn: () => this.run(() => flushEach(this.#full)),
    });
  }

  /** Moves the head over positions that are about to be queued. False if they were skipped already. */
  advance(first: number, last: number): boolean {
    if (last <= this.#head) return false;
    this.#head = last;
    if (first > this.publishedThrough + 1) this.options.onSkipped(first - 1);
    this.publishedThrough = last;
    return true;
  }

  /** The store is ahead of the queues at the start and after a snapshot. Outside a turn this skips to it, and may call sinks. */
  presentHead(): number {
    const head = this.options.head();
    // An empty range: every position before it is skipped.
    if (!this.isActive) this.advance(head + 1, head);
    return this.#head;
  }

  /** Flushes the broker after the timer's rest. */
  flushPaced(broker: TopicBroker): void {
    this.#paced.push(broker);
    this.timer.request();
  }

  /** Flushes a broker whose queue is full: without a rest, but the time counts towards the next one. */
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

  /** Runs a task that calls sinks at once: within the current turn, or as an extra one. */
  now(task: () => void): void {
    if (this.isActive) task();
    else this.timer.measured(() => this.run(task));
  }

  /** Runs one turn of flushing or catching up. */
  run(task: () => void): void {
    // A turn that has waited for the scheduler may come after the store is closed.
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

/** Empties the list first, because a sink may cause a broker to be listed again. */
function flushEach(brokers: TopicBroker[]): void {
  for (const broker of brokers.splice(0)) broker.flush();
}
