/**
 * From queue to batch. A `TopicBroker` queues the messages of one filter set; the `Flusher` has it flush at once, or at the
 * pace of a `FlushScheduler` where that saves writes. A flush turns the queue into one batch, hands it to every live
 * subscription and keeps it for subscribers that are behind. The ranges of successive batches touch.
 */

import type { Cancel, Clock } from "../runtime/clock.js";
import type { Timing } from "../runtime/metrics.js";
import { bodyBytes, type StoredMessage, type TopicRef } from "../state-machine/effects.js";
import { SmallSet } from "../topic-names/small-set.js";
import type { FilterSet } from "./filter-set.js";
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
      this.#isPaced = isForMany && nowMs - this.#sinceMs < flusher.options.limits.flushDelayMsMax;
      this.#sinceMs = nowMs;
      this.#queue = [message];
      if (this.#isPaced) flusher.flushPaced(this);
      else flusher.flushPromptly(this);
    } else {
      this.#queue.push(message);
      if (this.#isPaced && !isForMany) flusher.flushPromptly(this);
      this.#isPaced &&= isForMany;
    }
    this.#queueBytes += bodyBytes(message);
    if (this.#isPaced && !wasFull && this.#isFull) flusher.flushFull(this);
  }

  /** Delivers the queue to the live subscribers. A reentrant call does nothing. */
  flush(): void {
    const first = this.#queue[0];
    if (first === undefined || this.#flushingAbove !== null) return;
    const queue = this.#queue;
    const { clock, limits, metrics } = this.#flusher.options;
    const isLarge = this.#queueBytes > 2 * limits.flushBytesMax || queue.length > 2 * limits.flushMessagesMax;
    const wasLive = this.live.size > 0;
    const queuedSinceMs = this.#sinceMs;
    this.#queue = NOTHING;
    this.#queueBytes = 0;
    this.#flushingAbove = first.position - 1;
    if (isLarge) this.#handOverInParts(queue);
    else this.#handOver(queue, this.#flusher.publishedThrough);
    this.#flushingAbove = null;
    const nowMs = clock.monotonicMs();
    if (this.#queue.length === 0) this.#sinceMs = nowMs;
    if (wasLive) metrics.deliverySeconds.observe((nowMs - queuedSinceMs) / 1000);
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

  /** One log entry may hold more than a batch should. */
  #handOverInParts(queue: readonly StoredMessage[]): void {
    const { options, publishedThrough } = this.#flusher;
    const { flushBytesMax, flushMessagesMax } = options.limits;
    let from = 0;
    let bytes = 0;
    for (const [index, message] of queue.entries()) {
      bytes += bodyBytes(message);
      if (index === from || (bytes <= flushBytesMax && index - from < flushMessagesMax)) continue;
      this.#handOver(queue.slice(from, index), message.position - 1);
      from = index;
      bytes = bodyBytes(message);
    }
    this.#handOver(queue.slice(from), publishedThrough);
  }

  #handOver(messages: readonly StoredMessage[], through: number): void {
    const batch = new DeliveryBatch(this.filters, messages, this.#flushedThrough, through);
    this.#flushedThrough = through;
    for (const subscription of this.live) subscription.take(batch);
    const { size } = this.members;
    if (size > FEW_READERS || size > this.live.size) this.kept.add(batch, 0, this.#flusher.recent);
  }
}

/** While messages are published, flushes take an eighth of the time at most. */
const REST_FACTOR = 7;

export interface FlusherOptions {
  readonly clock: Clock;
  readonly limits: Readonly<
    Record<"flushBytesMax" | "flushMessagesMax" | "flushDelayMsMax" | "recentBatchBytesMax", number>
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
  readonly scheduler: FlushScheduler;
  /** Every match up to here was queued or skipped. Equals the head, except during `onSkipped`. */
  publishedThrough = 0;
  /** A turn is running, so a call may come from within a sink. */
  isActive = false;
  #head = 0;
  /** By the turn that they wait for. A broker may be listed again, or be empty by then. */
  readonly #paced: TopicBroker[] = [];
  readonly #full: TopicBroker[] = [];
  readonly #prompt: TopicBroker[] = [];
  #cancelPrompt: Cancel | null = null;

  constructor(options: FlusherOptions) {
    const { clock, limits } = options;
    this.options = options;
    this.recent = new RecentBatches(limits.recentBatchBytesMax);
    this.scheduler = new FlushScheduler({
      clock,
      delayMsMax: limits.flushDelayMsMax,
      restFactor: REST_FACTOR,
      turn: () => this.run(() => flushEach(this.#paced)),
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

  /** Flushes the broker after the scheduler's rest. */
  flushPaced(broker: TopicBroker): void {
    this.#paced.push(broker);
    this.scheduler.request();
  }

  /** Flushes a broker whose queue is full: without a rest, but the time counts towards the next one. */
  flushFull(broker: TopicBroker): void {
    this.#full.push(broker);
    this.scheduler.requestUrgent();
  }

  /** Flushes the broker at the end of this turn of the event loop. */
  flushPromptly(broker: TopicBroker): void {
    this.#prompt.push(broker);
    this.#cancelPrompt ??= this.options.clock.soon(this.#promptTurn);
  }

  flushAll(): void {
    flushEach(this.#prompt);
    flushEach(this.#paced);
  }

  stop(): void {
    this.scheduler.stop();
    this.#cancelPrompt?.();
  }

  /** Runs a task that calls sinks at once: within the current turn, or as an extra one. */
  now(task: () => void): void {
    if (this.isActive) task();
    else this.scheduler.measured(() => this.run(task));
  }

  /** Runs one turn of flushing or catching up. */
  run(task: () => void): void {
    this.presentHead();
    this.isActive = true;
    try {
      task();
    } catch (error) {
      this.options.onError(error);
    } finally {
      this.isActive = false;
      this.options.onTurnEnded();
    }
  }

  readonly #promptTurn = (): void => {
    this.#cancelPrompt = null;
    this.run(() => flushEach(this.#prompt));
  };
}

/** Empties the list first, because a sink may cause a broker to be listed again. */
function flushEach(brokers: TopicBroker[]): void {
  for (const broker of brokers.splice(0)) broker.flush();
}

/** Shorter waits get no timer, because timers have a resolution of one millisecond. */
const SOON_BELOW_MS = 0.25;

/** A bound on the time of a write that Node sends later. Other work may run between a turn and its writes, and must not count without limit. */
const LATER_WRITE_MS_MAX = 0.1;

export interface FlushSchedulerOptions {
  readonly clock: Clock;
  readonly delayMsMax: number;
  /** After a turn of `t` ms the next waits this many times `t`: with 7 the turns take an eighth of the time. */
  readonly restFactor: number;
  readonly turn: () => void;
  /** Runs for `requestUrgent`; defaults to `turn`. */
  readonly urgentTurn?: () => void;
}

/** Paces turns: at once while the node is idle, later and fuller under load, so that publishers keep most of the processor. */
export class FlushScheduler {
  readonly #options: FlushSchedulerOptions;
  #cancelTurn: Cancel | null = null;
  #cancelUrgent: Cancel | null = null;
  #notBeforeMs = 0;
  /** A message was published since the last turn began, so publishers need processor time. */
  #publishersBusy = false;
  #isStopped = false;
  #laterWrites = 0;

  constructor(options: FlushSchedulerOptions) {
    this.#options = options;
  }

  published(): void {
    this.#publishersBusy = true;
  }

  /** A sink has taken bytes that Node sends only after this turn. */
  wroteLater(): void {
    this.#laterWrites += 1;
  }

  /** Schedules a turn, unless one is scheduled already. */
  request(): void {
    if (this.#cancelTurn !== null || this.#isStopped) return;
    const { clock } = this.#options;
    const waitMs = this.#notBeforeMs - clock.monotonicMs();
    const run = (): void => {
      this.#cancelTurn = null;
      const busy = this.#publishersBusy;
      this.#publishersBusy = false;
      this.#measure(this.#options.turn, busy);
    };
    this.#cancelTurn = waitMs < SOON_BELOW_MS ? clock.soon(run) : clock.after(Math.ceil(waitMs), run);
  }

  /** Schedules the urgent turn without a rest, regardless of the load. */
  requestUrgent(): void {
    if (this.#isStopped) return;
    this.#cancelUrgent ??= this.#options.clock.soon(() => {
      this.#cancelUrgent = null;
      this.#measure(this.#options.urgentTurn ?? this.#options.turn, true);
    });
  }

  /** Runs fan-out outside the turns and counts its time. */
  measured(task: () => void): void {
    this.#measure(task, true);
  }

  stop(): void {
    this.#cancelTurn?.();
    this.#cancelUrgent?.();
    this.#isStopped = true;
  }

  #measure(task: () => void, busy: boolean): void {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    this.#laterWrites = 0;
    task();
    if (!busy) return;
    const endMs = clock.monotonicMs();
    this.#restFor(endMs - startMs);
    const laterMsMax = this.#laterWrites * LATER_WRITE_MS_MAX;
    if (laterMsMax === 0) return;
    // An older request keeps its time, or urgent turns could put it off for ever.
    const mayPutOff = this.#cancelTurn === null;
    clock.soon(() => {
      this.#restFor(Math.min(laterMsMax, clock.monotonicMs() - endMs));
      if (!mayPutOff || this.#cancelTurn === null) return;
      this.#cancelTurn();
      this.#cancelTurn = null;
      this.request();
    });
  }

  #restFor(spentMs: number): void {
    const { clock, delayMsMax, restFactor } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#notBeforeMs = Math.min(
      nowMs + delayMsMax,
      Math.max(this.#notBeforeMs, nowMs) + restFactor * spentMs,
    );
  }
}
