/**
 * Delivers messages to one subscriber, which is either up to date (live) or behind.
 *
 * A live subscriber gets new messages from a queue that it shares with all subscribers of the same filters.
 * One that is behind reads from a cache or the message store, as fast as its connection allows, until it has
 * caught up. A slow subscriber therefore needs only a cursor, not a queue of its own.
 */

import { append, dropFirst, EMPTY } from "../../common/lists.ts";
import { extraBytesOf } from "../base/limits/limits.ts";
import type { LaggingSubscriber, SubscriberCatchUp } from "./catch-up.ts";
import type { FilterSet } from "./filter-set.ts";
import type { CatchUpPage, PageReader, PageWaiter } from "./page-reader.ts";
import type { Slices } from "./slices.ts";
import type {
  DeliveryBatch,
  FilterChange,
  FilterTimeline,
  SubscriberSink,
  Subscription,
} from "./subscriber.ts";
import type { BrokerMember, Flusher, TopicBroker } from "./topic-broker.ts";

/**
 * The maximum number of batches delivered to one catching-up subscriber before the next subscriber is served.
 */
const STEPS_PER_TURN = 4;

/**
 * The maximum number of filter changes remembered for a lagging subscriber, each of which takes effect when
 * its replay reaches the point of the change. Each stores a full set of filters, so beyond this number
 * changes are merged to bound the memory.
 */
const CHANGES_MAX = 64;

/** The delivery components that all subscriptions of a node share. */
export interface Fanout {
  readonly flusher: Flusher;
  readonly catchUp: SubscriberCatchUp;
  readonly slices: Slices;
  /** The extra memory used by long or complex filters: the sum of `extraBytesOf` over all subscriptions. */
  filterBytes: number;
  /**
   * Returns the `TopicBroker` that queues messages for all subscribers with exactly these filters, creating
   * it if necessary.
   */
  brokerFor(filters: FilterSet): TopicBroker;
  /**
   * Makes `broker` serve `filters` instead of its own, at a cost that depends only on their difference. Returns
   * false if that is not possible: it must have a single member, and `filters` must be derived from its own.
   */
  refilter(broker: TopicBroker, filters: FilterSet): boolean;
  /**
   * Called when the last subscriber has left `broker`, the message queue for one set of topic filters, so
   * that it can be discarded.
   */
  emptied(broker: TopicBroker): void;
  onError(error: unknown): void;
}

export class LiveSubscription implements Subscription, BrokerMember, LaggingSubscriber, PageWaiter {
  readonly #fanout: Fanout;
  readonly #sink: SubscriberSink;
  #broker: TopicBroker;
  #cursor: number;
  /**
   * The subscriber has already been told about the messages that it missed up to this position, so they are
   * not reported again.
   */
  #gapReportedThrough = 0;
  #state: "live" | "behind" | "closed" = "behind";
  /** Whether delivery is paused by backpressure until the sink calls `resume`. */
  #isStalled = false;
  /**
   * Counts the calls of `resume`, by which the connection signals that it is writable again. This prevents a
   * lost wakeup. Delivery normally pauses when a write fills the connection, but not if this count changed
   * during the write, because the signal has then already come.
   */
  #resumes = 0;
  /**
   * The reader that is fetching this subscription's next messages from disk, or `null` if the subscription is
   * not waiting for a read.
   */
  #waitingFor: PageReader | null = null;
  /**
   * The messages that were read from disk for this lagging subscriber, and that wait for its next turn to be
   * delivered.
   */
  #landed: CatchUpPage | null = null;
  /**
   * The changes of topic filters that the subscriber made while it was behind, oldest first. Each takes
   * effect when its cursor reaches the stream position of the change. It cannot return to live delivery until
   * all have taken effect.
   */
  #changes: readonly FilterChange[];
  #changesAsked = 0;
  #filterBytes = 0;

  /**
   * Starts a subscription that delivers the messages after the position `cursor` to `sink`.
   *
   * `changes` lists later positions at which other filters take over from `filters`. They must be ascending,
   * and not beyond the newest message.
   */
  constructor(
    fanout: Fanout,
    sink: SubscriberSink,
    filters: FilterSet,
    cursor: number,
    changes: readonly FilterChange[],
  ) {
    this.#fanout = fanout;
    this.#sink = sink;
    this.#cursor = cursor;
    this.#changes = changes.length === 0 ? EMPTY : [...changes];
    this.#broker = fanout.brokerFor(filters);
    this.#count(extraBytesOf(filters.footprint));
    this.#enter();
  }

  get cursor(): number {
    return this.#state === "live" ? Math.max(this.#cursor, this.#broker.servedThrough) : this.#cursor;
  }

  get behind(): boolean {
    return this.#state === "behind";
  }

  resume(): void {
    this.#resumes += 1;
    this.#isStalled = false;
    if (this.#state === "behind" && this.#waitingFor === null) this.#fanout.catchUp.wake(this);
  }

  change(filters: FilterSet): void {
    if (this.#state === "closed") return;
    this.#changesAsked += 1;
    if (this.#lastFilters.key === filters.key) return;
    const asked = this.#changesAsked;
    const { flusher } = this.#fanout;
    const head = flusher.presentHead();
    if (this.#state === "live" && !flusher.isActive) flusher.now(() => this.#broker.flush());
    // The calls above may have run the subscriber's callbacks. If one of those changed the filters again,
    // stop here, so that the newer filters win. A callback may also have closed or paused the subscription,
    // so its state is checked again below.
    if (asked !== this.#changesAsked) return;
    if (this.#state === "live" && !flusher.isActive) this.#switchTo(filters, head);
    else if (this.#isOpen()) this.#switchLater({ at: head, filters });
  }

  follow({ after, filters, changes }: FilterTimeline): void {
    if (this.#state === "closed") return;
    this.#changesAsked += 1;
    this.fallBehind();
    this.#cursor = after;
    this.#changes = changes.length === 0 ? EMPTY : [...changes];
    this.#switchTo(filters, after);
  }

  close(): void {
    if (this.#state === "closed") return;
    this.#cursor = this.cursor;
    this.#state = "closed";
    this.#count(0);
    this.#leave();
    this.#changes = EMPTY;
  }

  /**
   * Delivers a batch of newly published messages to this subscriber, which is up to date. If its connection
   * cannot take them all, it switches to catching up.
   */
  take(batch: DeliveryBatch): void {
    if (this.#cursor >= batch.through) return;
    // Skip the batch's messages up to this subscriber's cursor. It may have subscribed after they were
    // published, while they were still queued.
    const part = this.#fanout.slices.of(batch, this.#cursor, batch.through);
    if (part.messages.length > 0 && !this.#handOver(part)) this.fallBehind();
    if (this.#isOpen()) this.#sink.moved?.(this.behind ? this.#cursor : batch.through);
  }

  moved(): void {
    this.#guard(() => this.#sink.moved?.(this.cursor));
  }

  /**
   * Switches from live delivery to catching up, which starts at the cursor as soon as the sink is writable.
   */
  fallBehind(): void {
    if (this.#state !== "live") return;
    this.#cursor = this.cursor;
    this.#state = "behind";
    this.#broker.live.delete(this);
    if (!this.#isStalled) this.#fanout.catchUp.wake(this);
  }

  skipped(): void {
    this.fallBehind();
    if (this.#state === "behind" && !this.#isStalled && this.#waitingFor === null)
      this.#fanout.catchUp.wake(this);
  }

  topicDeleted(): void {
    if (this.#state === "closed") return;
    const change = this.#changes[0];
    if (change !== undefined) {
      this.#reach(change);
      this.moved();
      return;
    }
    this.close();
    this.#guard(() => this.#sink.topicDeleted());
  }

  /**
   * Delivers the next few batches of messages to a subscriber that is behind, and tells it the new cursor.
   * See `LaggingSubscriber.pump` for the result.
   */
  pump(): "more" | "full" | "done" {
    const outcome = this.#step();
    if (this.#isOpen()) this.#sink.moved?.(this.cursor);
    return outcome;
  }

  #step(): "more" | "full" | "done" {
    for (let step = 0; step < STEPS_PER_TURN; step += 1) {
      if (!this.#canStep() || this.#join()) return "done";
      // Stop if the subscriber has read everything that this node has. It can still count as behind while a
      // Raft snapshot is being installed, if it must receive the snapshot's messages before its new filters
      // apply. `skipped()` resumes delivery once those messages arrive.
      if (this.#cursor >= this.#broker.flushedThrough) return "done";
      const page = this.#nextPage();
      if (page === "full") return "full";
      if (page === null) return "done";
      this.#takePage(page);
    }
    return this.#state === "behind" && !this.#isStalled ? "more" : "done";
  }

  landed(reader: PageReader, page: CatchUpPage): void {
    if (this.#waitingFor !== reader) return;
    this.#waitingFor = null;
    this.#landed = page;
    this.#fanout.catchUp.wake(this);
  }

  readFailed(reader: PageReader, error: unknown): void {
    if (this.#waitingFor === reader) this.#fail(error);
  }

  /** The filters that will apply after all pending changes. */
  get #lastFilters(): FilterSet {
    return this.#changes.at(-1)?.filters ?? this.#broker.filters;
  }

  #isOpen(): boolean {
    return this.#state !== "closed";
  }

  #canStep(): boolean {
    if (this.#state !== "behind" || this.#isStalled || this.#waitingFor !== null) return false;
    const resumes = this.#resumes;
    const isWritable = this.#guard(() => this.#sink.isWritable()) === true;
    if (!isWritable && this.#isOpen()) {
      this.#isStalled = this.#resumes === resumes;
      this.#landed = null;
    }
    return isWritable && this.#state === "behind";
  }

  /**
   * Tries to switch a subscriber from catching up to live delivery, which is possible once it has received as
   * much as the live subscribers. First applies the pending filter changes that its cursor has reached.
   * Returns true if the subscription is now live or closed.
   */
  #join(): boolean {
    for (let change = this.#changes[0]; change !== undefined; change = this.#changes[0]) {
      if (!this.#isAt(change.at)) return !this.#isOpen();
      this.#reach(change);
      if (this.#state === "live") return true;
    }
    if (this.#cursor < this.#broker.flushedThrough) return false;
    this.#goLive();
    return true;
  }

  /**
   * Returns whether this lagging subscriber has received all matching messages up to `position`.
   *
   * As a side effect, it may deliver pending messages to other subscribers with the same filters. They all
   * share one queue, which must be emptied before the answer is known.
   */
  #isAt(position: number): boolean {
    const broker = this.#broker;
    if (this.#cursor < position && this.#isAheadOfStore(position)) return false;
    if (this.#cursor < position && this.#cursor >= broker.flushedThrough) {
      broker.flush();
      // If the queue has produced nothing beyond this subscriber's cursor even after the flush above, no
      // message up to `position` matched its filters. Move the cursor straight there.
      if (this.#isOpen() && this.#cursor >= broker.flushedThrough) this.#cursor = position;
    }
    return this.#isOpen() && this.#cursor >= position;
  }

  /**
   * Returns whether `position` is beyond the newest message that this node can deliver so far. That can
   * happen while a snapshot is being installed, because the state machine is restored before the messages
   * that it refers to.
   */
  #isAheadOfStore(position: number): boolean {
    return position > this.#fanout.flusher.publishedThrough;
  }

  /**
   * Returns the next page of messages for a subscriber that is behind, from the cache or the store. Returns
   * `null` if the page is still being read or the read has failed. Returns "full" if no read can start yet,
   * for example because too many are in flight.
   */
  #nextPage(): CatchUpPage | "full" | null {
    const broker = this.#broker;
    const limit = this.#changes[0]?.at ?? Number.POSITIVE_INFINITY;
    const { backlogThrough = 0 } = this.#sink;
    const isBacklog = this.#cursor < backlogThrough;
    const fits = (page: CatchUpPage | null): page is CatchUpPage =>
      page !== null &&
      (isBacklog || page.batch.skipped === null) &&
      page.batch.after <= this.#cursor &&
      this.#cursor < page.batch.through &&
      page.trimmedThrough <= limit;
    const landed = this.#landed;
    this.#landed = null;
    if (fits(landed)) return landed;
    const { catchUp } = this.#fanout;
    const cached = catchUp.cachedAfter(broker, this.#cursor, isBacklog);
    if (fits(cached)) return cached;
    const reader = catchUp.readerOf(broker);
    const through = Math.min(broker.flushedThrough, limit, isBacklog ? backlogThrough : limit);
    const page = this.#guard(() => reader.read(this.#cursor, through, this, isBacklog));
    if (page === "reading") this.#waitingFor = reader;
    return page === "reading" || page === undefined ? null : page;
  }

  #takePage({ batch, trimmedThrough }: CatchUpPage): void {
    if (trimmedThrough > Math.max(this.#cursor, this.#gapReportedThrough)) {
      const after = Math.max(this.#cursor, this.#gapReportedThrough);
      this.#gapReportedThrough = trimmedThrough;
      this.#guard(() => this.#sink.gap(after, trimmedThrough));
    }
    // Work out up to which position this session may use the batch. If `skipped` is set, QoS 0 messages may
    // have been left out of it. That is acceptable only for the time when this session was offline, which
    // ends at `backlogThrough`. Batches are shared between sessions, so this one may reach further.
    const usableThrough = batch.skipped === null ? batch.through : (this.#sink.backlogThrough ?? 0);
    const through = Math.min(batch.through, usableThrough, this.#changes[0]?.at ?? batch.through);
    if (!this.#isOpen() || this.#cursor >= through) return;
    const part = this.#fanout.slices.of(batch, this.#cursor, through);
    const from = this.#cursor;
    if (part.messages.length === 0) this.#cursor = through;
    else {
      this.#handOver(part);
      this.#broker.cache.reweigh(batch);
    }
    if (!batch.skipped || !this.#isOpen()) return;
    const skipped = Math.round((batch.skipped * (this.#cursor - from)) / (batch.through - batch.after));
    if (skipped > 0) this.#guard(() => this.#sink.skipped?.(skipped, this.#cursor));
  }

  /**
   * Passes a batch of messages to the subscriber's connection, and advances the cursor past those that it
   * accepted. Returns true if it accepted all of them and can take more.
   */
  #handOver(part: DeliveryBatch): boolean {
    const resumes = this.#resumes;
    try {
      const taken = this.#sink.deliver(part);
      if (!this.#isOpen()) return false;
      if (this.#sink.writesLater) this.#fanout.flusher.timer.wroteLater();
      if (taken > this.#cursor) this.#cursor = Math.min(taken, part.through);
      if (taken >= part.through && this.#sink.isWritable()) return true;
      this.#isStalled = this.#resumes === resumes;
    } catch (error) {
      this.#fail(error);
    }
    return false;
  }

  /** Applies the oldest pending change of filters. */
  #reach(change: FilterChange): void {
    const following = change.following?.();
    this.#changes = following === undefined ? dropFirst(this.#changes) : this.#changes.with(0, following);
    this.#switchTo(change.filters, change.at);
  }

  #switchLater(change: FilterChange): void {
    if (this.#changes.at(-1)?.at === change.at) this.#changes = this.#changes.slice(0, -1);
    if (this.#lastFilters.key === change.filters.key) return;
    this.#changes = append(this.#changes, change);
    if (this.#changes.length > CHANGES_MAX) this.#joinNearest();
    this.fallBehind();
  }

  /**
   * Shortens the list of filter changes that a lagging subscriber has yet to reach, by merging two of them.
   *
   * For example, changes at positions 100 and 105 become one change at 100, with the filters from 105. Those
   * filters then apply slightly too early. The closest pair is chosen, so that the fewest messages are
   * affected.
   */
  #joinNearest(): void {
    const changes = this.#changes;
    const distanceAt = (index: number): number =>
      (changes[index + 1]?.at ?? Number.POSITIVE_INFINITY) - (changes[index]?.at ?? 0);
    let nearest = 0;
    for (const index of changes.keys()) if (distanceAt(index) < distanceAt(nearest)) nearest = index;
    const [earlier, later] = changes.slice(nearest, nearest + 2);
    if (earlier !== undefined && later !== undefined)
      this.#changes = changes.toSpliced(nearest, 2, { at: earlier.at, filters: later.filters });
  }

  /**
   * Switches the subscription to `filters` for the messages after the position `at`. It moves to the queue
   * that all subscribers with those filters share.
   */
  #switchTo(filters: FilterSet, at: number): void {
    const isKept = this.#fanout.refilter(this.#broker, filters);
    const broker = isKept ? this.#broker : this.#fanout.brokerFor(filters);
    broker.members.add(this);
    if (isKept) this.#stopReading();
    else if (broker !== this.#broker) this.#leave();
    this.#cursor = Math.max(this.#cursor, at);
    this.#broker = broker;
    this.#count(extraBytesOf(filters.footprint));
    this.#enter();
  }

  #count(filterBytes: number): void {
    this.#fanout.filterBytes += filterBytes - this.#filterBytes;
    this.#filterBytes = filterBytes;
  }

  #enter(): void {
    this.#state = "behind";
    this.#broker.members.add(this);
    // A joining subscriber is up to date only if its cursor is past everything that was queued for delivery
    // before it joined. Otherwise it must catch up from the store. Taking those messages from the queue could
    // give it messages of a topic that has just been deleted.
    const isUpToDate = this.#cursor >= this.#broker.queuedThrough;
    if (isUpToDate && !this.#isStalled && this.#changes.length === 0) this.#goLive();
    else if (!this.#isStalled) this.#fanout.catchUp.wake(this);
  }

  #goLive(): void {
    this.#state = "live";
    this.#broker.goesLive(this);
    this.#fanout.catchUp.remove(this);
  }

  #stopReading(): void {
    this.#waitingFor = null;
    this.#landed = null;
    this.#fanout.catchUp.remove(this);
    this.#broker.live.delete(this);
  }

  #leave(): void {
    this.#stopReading();
    this.#broker.members.delete(this);
    if (this.#broker.members.size === 0) this.#fanout.emptied(this.#broker);
  }

  /** Reports an error. If the subscription is still open, closes it and tells the sink. */
  #fail(error: unknown): void {
    const wasOpen = this.#isOpen();
    this.close();
    this.#fanout.onError(error);
    if (wasOpen) this.#guard(() => this.#sink.failed(error));
  }

  /**
   * Runs a call to the sink or the store. If it throws, closes only this subscription and returns
   * `undefined`.
   */
  #guard<Result>(call: () => Result): Result | undefined {
    try {
      return call();
    } catch (error) {
      this.#fail(error);
      return undefined;
    }
  }
}
