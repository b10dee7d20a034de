/**
 * Queues published messages and delivers them in batches.
 *
 * A `TopicBroker` is the queue for all subscribers with the same topic filters. Flushing it sends its
 * messages as one batch to the subscribers that are up to date, and caches the batch for those that are
 * behind. Each batch starts at the stream position where the previous one ended.
 *
 * The `Flusher` decides when to flush: immediately, or after a short delay if a larger batch saves socket
 * writes.
 */

import { beginPiece, notePiece } from "../../common/job-notes.ts";
import { append, EMPTY } from "../../common/lists.ts";
import type { Cancel, Clock } from "../base/runtime/clock.ts";
import type { DurationHistogram } from "../base/runtime/metrics.ts";
import { SmallSet } from "../base/topic-names/small-set.ts";
import { bodyBytes, type StoredMessage, type TopicRef } from "../state-machine/message.ts";
import { type FanoutShares, fanoutShares, REFERENCE_BYTES } from "./fanout-memory.ts";
import type { FilterSet } from "./filter-set.ts";
import { FlushTimer } from "./flush-timer.ts";
import type { PageReader } from "./page-reader.ts";
import { type FlushedBroker, QueueFlush } from "./queue-flush.ts";
import { BatchCache, RecentBatches } from "./recent-batches.ts";
import type { DeliveryBatch } from "./subscriber.ts";

/**
 * With at most this many subscribers, a message is delivered immediately. With more, it pays to batch
 * messages to save socket writes, and to cache the batches to avoid encoding them again.
 */
export const FEW_READERS = 8;

/** A queue of up to this many messages is kept even if the memory for all queues is full. */
const SHORT_QUEUE_MESSAGES = 64;

/**
 * A subscription as seen by its `TopicBroker`, the message queue that it shares with all subscriptions that
 * have the same filters.
 */
export interface BrokerMember {
  /**
   * Delivers a batch of newly published messages to the subscriber. Called only while the subscriber is up to
   * date, not while it is catching up on older messages.
   */
  take(batch: DeliveryBatch): void;
  /**
   * Tells the subscription that its cursor has advanced although it received nothing, because the newest
   * messages did not match its filters. Called if such messages were published while a long delivery to many
   * subscribers was in progress.
   */
  moved(): void;
  /**
   * Notifies the subscription that it has to read messages from the store, because they came in a snapshot or
   * the queue had no memory for them. It does not call the sink.
   */
  skipped(): void;
  topicDeleted(): void;
  close(): void;
}

export class TopicBroker implements FlushedBroker {
  filters: FilterSet;
  cache = new BatchCache();
  /**
   * All subscriptions that share this message queue. `live` has those that are up to date, and so receive
   * their messages directly from the queue.
   */
  readonly members = new SmallSet<BrokerMember>();
  readonly live = new SmallSet<BrokerMember>();
  /**
   * Reads stored messages for the subscribers that have fallen behind. `SubscriberCatchUp` creates it on
   * demand, and it is reset to `null` once all have caught up.
   */
  pages: PageReader | null = null;
  /**
   * The stream position at which the last batch taken from the queue ends. The next batch starts after it.
   */
  flushedThrough: number;
  readonly #flusher: Flusher;
  #queue: readonly StoredMessage[] = EMPTY;
  #queueBytes = 0;
  /**
   * When the oldest queued message arrived. If the queue is empty, it is when the last delivery to the
   * subscribers ended.
   */
  #sinceMs = Number.NEGATIVE_INFINITY;
  /**
   * Whether delivery of the queued messages is delayed to collect a larger batch, instead of starting
   * immediately.
   */
  #isPaced = false;
  /**
   * While queued messages are being delivered to subscribers, the stream position just before the first of
   * them. Otherwise `null`.
   */
  #flushingAbove: number | null = null;
  /** The flush that was paused between two subscribers, or `null` if none is paused. */
  #paused: QueueFlush | null = null;

  constructor(filters: FilterSet, flusher: Flusher) {
    this.filters = filters;
    this.#flusher = flusher;
    this.flushedThrough = flusher.publishedThrough;
  }

  goesLive(subscription: BrokerMember): void {
    this.live.add(subscription);
    if (this.live.size < this.members.size) return;
    // Every subscriber of this queue has now caught up. If there is only one, free the old messages that were
    // cached for it. Its topic filters are probably unique to that client, so nobody else would read the same
    // messages.
    if (this.members.size === 1) this.pages?.dropCached();
    this.pages = null;
  }

  get hasManyMembers(): boolean {
    return this.members.size > FEW_READERS;
  }

  /**
   * The stream position up to which all matching messages have entered this queue, whether or not they have
   * been delivered yet.
   */
  get queuedThrough(): number {
    const isEmpty = this.#queue.length === 0 && this.#flushingAbove === null;
    return isEmpty ? this.flushedThrough : this.#flusher.publishedThrough;
  }

  get queuedMessages(): number {
    return this.#queue.length;
  }

  get queuedBytes(): number {
    return this.#queueBytes;
  }

  /**
   * The stream position up to which the subscribers that are not lagging have received every matching
   * message. If nothing is waiting for delivery, it is the position of the newest published message.
   */
  get servedThrough(): number {
    if (this.#flushingAbove !== null) return this.#flushingAbove;
    const first = this.#queue[0];
    return first === undefined ? this.#flusher.publishedThrough : first.position - 1;
  }

  /**
   * Queues a message for the subscribers, and schedules its delivery.
   *
   * Set `isForMany` if the message has more than `FEW_READERS` subscribers on this node. Delivery then waits
   * briefly for more messages, so that one socket write can carry several. The wait is skipped if the queue
   * has been idle, because more messages are then unlikely to follow soon.
   */
  enqueue(message: StoredMessage, isForMany: boolean, nowMs: number): void {
    const flusher = this.#flusher;
    // After `#spill`, the rest of the same publish is read from the store too.
    if (message.position <= this.flushedThrough) return;
    if (this.#queue.length >= SHORT_QUEUE_MESSAGES && flusher.areQueuesFull && this.#flushingAbove === null) {
      this.#spill();
      return;
    }
    flusher.queuedMessages += 1;
    const wasFull = this.#isFull;
    if (this.#queue.length === 0) {
      const isRecent = this.isPaused || nowMs - this.#sinceMs < flusher.options.limits.flushDelayMsMax;
      this.#isPaced = isForMany && isRecent;
      this.#sinceMs = nowMs;
      this.#queue = [message];
      // Schedule the delivery of this message, unless the previous batch is still being delivered
      // (`isPaused`). In that case it is scheduled when that batch is done, so that the batching delay starts
      // only then.
      if (!this.isPaused) this.#askForFlush();
    } else {
      this.#queue = append(this.#queue, message);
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
   * Delivers the queued messages to at most `readersMax` subscribers, so that the caller can yield to the
   * event loop. The next call continues with the remaining subscribers. Returns the number of subscribers
   * served.
   */
  flushSome(readersMax: number): number {
    const wasPaused = this.isPaused;
    if (!wasPaused && (this.#queue.length === 0 || this.#flushingAbove !== null)) return 0;
    const flush = this.#paused ?? this.#beginFlush();
    this.#paused = null;
    let readers = 0;
    while (readers < readersMax && flush.step()) readers += 1;
    if (readers === readersMax) this.#paused = flush;
    else {
      this.#endFlush(flush);
      if (wasPaused) this.#afterPause();
    }
    return readers;
  }

  /**
   * Moves the queue ahead to `position` after a snapshot was installed. The snapshot's messages were never
   * queued, so each subscriber is told to read them from the store.
   */
  skip(position: number): void {
    this.flush();
    for (const subscription of [...this.members]) subscription.skipped();
    this.flushedThrough = position;
  }

  /**
   * Handles the deletion of `topic` when this queue's subscribers have subscribed to exactly that topic.
   * Delivers the topic's queued messages, and then closes the subscriptions.
   */
  topicDeleted(topic: TopicRef): void {
    const kept = this.#queue.filter((message) => message.topic.id === topic.id);
    this.#flusher.queuedMessages -= this.#queue.length - kept.length;
    this.#queue = kept;
    this.flush();
    for (const subscription of [...this.members]) subscription.topicDeleted();
  }

  close(): void {
    this.#emptyQueue();
    this.cache.close();
  }

  /** Whether queued messages are being delivered, or their delivery is paused. */
  get isFlushing(): boolean {
    return this.#flushingAbove !== null;
  }

  /**
   * Starts afresh with other filters, as if it were a new topic broker. Its member must then join it again. No
   * flush may be in progress.
   */
  restart(filters: FilterSet): void {
    this.close();
    this.filters = filters;
    this.cache = new BatchCache();
    this.pages = null;
    this.flushedThrough = this.#flusher.publishedThrough;
  }

  /** Frees the queue, and has the subscribers read its messages from the store instead. */
  #spill(): void {
    for (const subscription of this.members) subscription.skipped();
    this.#emptyQueue();
    this.flushedThrough = this.#flusher.publishedThrough;
  }

  #emptyQueue(): void {
    this.#flusher.queuedMessages -= this.#queue.length;
    this.#queue = EMPTY;
    this.#queueBytes = 0;
  }

  get #isFull(): boolean {
    const { limits } = this.#flusher.options;
    return this.#queueBytes > limits.flushBytesMax || this.#queue.length > limits.flushMessagesMax;
  }

  #afterPause(): void {
    if (this.#queue.length > 0) this.#askForFlush();
    else if (this.servedThrough > this.flushedThrough)
      for (const subscription of this.live) subscription.moved();
  }

  #askForFlush(): void {
    if (this.#isPaced) this.#flusher.flushPaced(this);
    else this.#flusher.flushPromptly(this);
  }

  #beginFlush(): QueueFlush {
    const flush = new QueueFlush(this, this.#flusher, this.#queue, this.#queueBytes, this.#sinceMs);
    this.#flushingAbove = (this.#queue[0]?.position ?? 0) - 1;
    this.#emptyQueue();
    return flush;
  }

  #endFlush({ awaitedSinceMs }: QueueFlush): void {
    const { clock, metrics } = this.#flusher.options;
    const nowMs = clock.monotonicMs();
    this.#flushingAbove = null;
    if (this.#queue.length === 0) this.#sinceMs = nowMs;
    if (awaitedSinceMs !== null) metrics.deliverySeconds.observe((nowMs - awaitedSinceMs) / 1000);
  }
}

export interface FlusherOptions {
  readonly clock: Clock;
  readonly limits: Readonly<
    Record<
      | "flushBytesMax"
      | "flushMessagesMax"
      | "flushReadersMax"
      | "flushDelayMsMax"
      | "recentBatchBytesMax"
      | "fanoutBytesMax",
      number
    >
  >;
  readonly metrics: { readonly deliverySeconds: DurationHistogram };
  /** Position of the newest message in the store. */
  readonly head: () => number;
  /**
   * Called when the messages up to `position` arrived in a snapshot, and so were never queued for delivery.
   * It must call `skip` on every `TopicBroker`, so that subscribers read them from the store.
   */
  readonly onSkipped: (position: number) => void;
  readonly onTurnEnded: () => void;
  readonly onError: (error: unknown) => void;
}

/**
 * Schedules when each `TopicBroker` delivers its queued messages to its subscribers. It also tracks the
 * position of the newest message that has been routed to those queues.
 */
export class Flusher {
  readonly options: FlusherOptions;
  readonly recent: RecentBatches;
  readonly timer: FlushTimer;
  readonly shares: FanoutShares;
  /** The total length of all queues. */
  queuedMessages = 0;
  /**
   * The stream position of the newest message that subscribers can receive, either from their queues or from
   * the store. When a snapshot adds messages, this is raised only after `onSkipped` has told the subscribers
   * about them.
   */
  publishedThrough = 0;
  /**
   * Whether messages are being delivered to subscribers right now. If so, the current call may come
   * reentrantly from a subscriber's callback.
   */
  isActive = false;
  #head = 0;
  #isStopped = false;
  /**
   * The message queues that wait to be delivered: after a batching delay (`#paced`), early because they are
   * full (`#full`), or without any delay (`#prompt`). A queue may be listed more than once, or be empty when
   * its time comes.
   */
  readonly #paced: TopicBroker[] = [];
  readonly #full: TopicBroker[] = [];
  readonly #prompt: TopicBroker[] = [];
  /**
   * For each delivery that has yielded to the event loop partway, the message queues that it still has to
   * deliver when it resumes.
   */
  readonly #unfinished = new Set<TopicBroker[]>();
  #cancelPrompt: Cancel | null = null;

  constructor(options: FlusherOptions) {
    const { clock, limits } = options;
    this.options = options;
    this.shares = fanoutShares(limits.fanoutBytesMax);
    this.recent = new RecentBatches(limits.recentBatchBytesMax, () => clock.monotonicMs());
    this.timer = new FlushTimer({
      clock,
      delayMsMax: limits.flushDelayMsMax,
      // While clients are publishing, pause seven times as long as each delivery took, up to
      // `flushDelayMsMax`. Below that cap, these deliveries use at most an eighth of the time.
      restFactor: 7,
      // Deliver each waiting message queue only once, even if it was scheduled several times. Otherwise it
      // could send two batches back to back, without the pause that leaves CPU time for publishers.
      turn: () => this.run(() => this.#flushInPieces([...new Set(this.#paced.splice(0))])),
      // Flush full queues without yielding. This applies backpressure to publishers, so that the queues
      // cannot grow without bound.
      urgentTurn: () => this.run(() => flushEach(this.#full)),
    });
  }

  get areQueuesFull(): boolean {
    return this.queuedMessages * REFERENCE_BYTES >= this.shares.queueBytes;
  }

  /**
   * Records that the messages at positions `first` to `last` are about to be queued for subscribers. Returns
   * false if they must not be queued, because subscribers were already told to read them from the store.
   */
  advance(first: number, last: number): boolean {
    if (last <= this.#head) return false;
    this.#head = last;
    if (first > this.publishedThrough + 1) this.options.onSkipped(first - 1);
    this.publishedThrough = last;
    return true;
  }

  /**
   * Returns the position of the newest message that subscribers can receive.
   *
   * This call can run subscriber callbacks, unless a delivery is already in progress. If startup or a Raft
   * snapshot has added messages that the subscribers have not heard of, it notifies them first.
   */
  presentHead(): number {
    const head = this.options.head();
    // Notify the subscribers of any messages up to `head` that they have not heard of, such as those from a
    // Raft snapshot. The range from `head + 1` to `head` is empty on purpose: there is nothing new to queue,
    // and `advance` only has to notice the gap before it.
    if (!this.isActive) this.advance(head + 1, head);
    return this.#head;
  }

  /**
   * Schedules the delivery of the messages queued in `broker`, after a delay that grows with the load so that
   * they are sent in larger batches.
   */
  flushPaced(broker: TopicBroker): void {
    this.#paced.push(broker);
    this.timer.request();
  }

  /**
   * Schedules the delivery of the messages queued in `broker` as soon as possible, because the queue is full.
   * This skips the pause between deliveries that leaves CPU time for publishers. To make up for that, the
   * pause before the next regular delivery is lengthened.
   */
  flushFull(broker: TopicBroker): void {
    this.#full.push(broker);
    this.timer.requestUrgent();
  }

  /**
   * Delivers the messages queued in `broker` to its subscribers at the end of this turn of the event loop.
   */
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

  /**
   * Immediately runs `task`, which delivers messages or notifications to subscribers. Its duration lengthens
   * the pause before the next batched delivery, which leaves CPU time for publishers. If a delivery is
   * already in progress, `task` simply runs as part of that one.
   */
  now(task: () => void): void {
    if (this.isActive) task();
    else this.timer.measured(() => this.run(task));
  }

  /**
   * Runs a task that delivers queued or stored messages to subscribers. Sets `isActive` meanwhile, and passes
   * an exception to `onError`.
   */
  run(task: () => void): void {
    // A delivery that was scheduled before `stop` may still get here afterwards. Skip it, because the message
    // store may be closed by now.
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
 * Delivers the messages queued in each of `brokers`. The array is emptied first, because a subscriber's
 * callback may add to it again.
 */
function flushEach(brokers: TopicBroker[]): void {
  for (const broker of brokers.splice(0)) broker.flush();
}
