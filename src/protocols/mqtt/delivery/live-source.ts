/**
 * Supplies the messages that match a client's non-shared subscriptions, from the live stream or, while the
 * client is behind, from the store. A persistent session uses the filters that the replicated state records
 * for each range of positions. Other sessions use their connection's filters.
 */
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import { type Filter, FilterSet } from "../../../topics/filter-set.js";
import type {
  DeliveryBatch,
  FilterTimeline,
  SubscribeRequest,
  SubscriberSink,
  Subscription,
} from "../../../topics/subscriber.js";
import type { DeliveryOptions } from "./context.js";
import { LIVE } from "./exchange-table.js";
import { reportGap } from "./lost.js";
import { SourceProgress } from "./progress.js";
import type { DeliveryOffer, Sender } from "./sender.js";
import {
  boundaries,
  filterSequenceOf,
  filtersAbove,
  pendingRanges,
  removedThrough,
  type SubscriptionRange,
} from "./subscription-ranges.js";

/** The part of `Delivery` that the live source calls. */
export interface LiveOwner {
  liveCeiling(): number;
  liveMoved(cursor: number): void;
  knowsSubscriptions(): boolean;
}

const NO_FILTERS = new FilterSet([]);
const NONE_ADDED: ReadonlyMap<string, number> = new Map();

export class LiveSource implements SubscriberSink {
  /**
   * The number of batches from which this source has sent messages. Shared subscriptions use it to take
   * turns.
   */
  turns = 0;
  backlogThrough = 0;
  readonly #options: DeliveryOptions;
  readonly #sender: Sender;
  readonly #owner: LiveOwner;
  /** The delivery progress to record in the replicated state, or `null` if the session is not persistent. */
  #progress: SourceProgress | null = null;
  #filters = NO_FILTERS;
  #running: Subscription | null = null;
  /** The stream position from which to continue. It serves as the cursor while no subscription is running. */
  #stoppedAt = 0;
  /** Whether the subscription ended because its topic was deleted, and is about to be restarted. */
  #isEnded = false;
  /**
   * The position of the message at which delivery is blocked, or 0 if it is not blocked. `#awaitsWindow` is
   * true if the cause is a full send window.
   */
  #blockedAt = 0;
  #awaitsWindow = false;
  /** Whether the subscription was resumed after being blocked, and has not delivered its next message yet. */
  #isResumed = false;
  /**
   * The position up to which undelivered messages were skipped, for example after UNSUBSCRIBE. Until progress
   * is committed that far, another node could not distinguish them from sent messages, and would send them.
   */
  #skippedThrough = 0;
  /**
   * The start position of each filter that was added while the client was behind. Only non-persistent
   * sessions use it.
   */
  #addedAt = NONE_ADDED;
  /** The stream position of the last known change of filters. Only persistent sessions use it. */
  #changedAt = 0;

  constructor(options: DeliveryOptions, sender: Sender, owner: LiveOwner) {
    this.#options = options;
    this.#sender = sender;
    this.#owner = owner;
  }

  /** The filters that apply at the newest stream position. */
  get filters(): FilterSet {
    return this.#filters;
  }

  /**
   * The position up to which all matching messages were handled. Without a subscription, it is the newest
   * stream position.
   */
  get cursor(): number {
    return this.#running?.cursor ?? (this.#isEnded ? this.#stoppedAt : this.#options.context.broker.head);
  }

  get sentThrough(): number {
    return this.#progress?.sentThrough ?? 0;
  }

  get resendsThrough(): number {
    return this.#progress?.resendsThrough ?? 0;
  }

  get isBehind(): boolean {
    return this.#running?.behind ?? false;
  }

  /**
   * Whether a previously blocked message is being read from memory or the store. If so, `moved` or `failed`
   * will be called.
   */
  get isAboutToSend(): boolean {
    return this.#isResumed && this.isBehind;
  }

  /**
   * Returns whether live delivery has reached the position `asOf`, and a node that resumed the session now
   * would send the same messages up to that position.
   */
  hasPassed(asOf: number): boolean {
    return this.cursor >= asOf && (this.#progress?.committed ?? 0) >= Math.min(asOf, this.#skippedThrough);
  }

  deliver(batch: DeliveryBatch): number {
    const { messages, filters } = batch;
    const { outbox } = this.#sender;
    const ceiling = this.#owner.liveCeiling();
    const isCanonical = batch.through <= ceiling && this.#orderOf(batch.through) === "canonical";
    let taken = isCanonical ? this.#sender.sendBatch(batch, this.#progress) : 0;
    let next = messages[taken];
    while (next !== undefined && next.position <= ceiling && this.#offer(next, filters)) {
      taken += 1;
      next = messages[taken];
    }
    this.#isResumed = false;
    if (taken > 0) this.turns += 1;
    if (this.#progress !== null && taken > 0) this.#progress.sentThrough = messages[taken - 1]?.position ?? 0;
    // Record whether the send window caused the wait, because QoS 0 messages may still be sent while it is
    // full (MQTT 5.0, 4.9).
    this.#awaitsWindow =
      next !== undefined && next.position <= ceiling && outbox.isWritable && outbox.capacity <= 0;
    outbox.flush();
    if (next === undefined) return batch.through;
    this.#blockedAt = next.position;
    return next.position - 1;
  }

  isWritable(): boolean {
    const { isWritable } = this.#sender.outbox;
    if (isWritable) return true;
    this.#blockedAt = 1;
    this.#isResumed = false;
    return false;
  }

  moved(cursor: number): void {
    this.#isResumed &&= this.isBehind;
    this.#owner.liveMoved(cursor);
  }

  skipped(messages: number, through: number): void {
    if (through > (this.#progress?.offlineAbove ?? 0))
      this.#options.context.metrics.dropped("offline", messages);
  }

  gap(after: number, resumedAt: number): void {
    reportGap(this.#options, after, resumedAt);
    // Mark the missing messages as skipped, because another node may still store them and would send them.
    if (this.#sender.exchanges.hasInflightTable)
      this.#skippedThrough = Math.max(this.#skippedThrough, resumedAt);
  }

  /**
   * Restarts the subscription after its topic was deleted, because a topic with the same name may be created
   * later. The restart is deferred until the broker's call has returned.
   */
  topicDeleted(): void {
    this.#stop();
    this.#isEnded = true;
    this.#options.context.clock.soon(() => {
      if (!this.#isEnded) return;
      this.#isEnded = false;
      this.#subscribe(this.#filterSequenceFrom(this.#stoppedAt));
      this.moved(this.cursor);
    });
  }

  failed(error: unknown): void {
    this.#options.onFailed(error);
  }

  /** Resumes a blocked subscription if its next message may be sent now. */
  pump(): void {
    const { outbox } = this.#sender;
    if (this.#blockedAt === 0 || !outbox.isWritable || (this.#awaitsWindow && outbox.capacity <= 0)) return;
    if (this.#blockedAt > this.#owner.liveCeiling()) return;
    this.#isResumed = true;
    this.#unblock();
  }

  /** Resumes live delivery for a persistent session from its committed state. */
  resume({ subscriptions, live: state, sentThrough, openedAt, closedAt }: Session): SourceProgress {
    this.backlogThrough = openedAt;
    const sent = Math.max(state.through, sentThrough);
    this.#progress = new SourceProgress(LIVE, {
      state,
      cursor: () =>
        Math.max(
          this.sentThrough,
          this.#owner.knowsSubscriptions() ? (this.#running?.cursor ?? this.#stoppedAt) : 0,
        ),
      end: Number.POSITIVE_INFINITY,
      resendsThrough: sentThrough,
      quietThrough: openedAt,
      offlineAbove: Math.min(closedAt, sent),
    });
    this.#skippedThrough = removedThrough(subscriptions, sent);
    this.#stoppedAt = Math.max(state.through, this.#skippedThrough);
    this.#noteChanges(subscriptions);
    const way = this.#filterSequenceFrom(state.through);
    // Share one `FilterSet` object with the topic broker if the filters do not change within the backlog.
    if (way.after >= this.#changedAt) this.#filters = way.filters;
    if (way.filters.asked.length > 0) this.#subscribe(way);
    return this.#progress;
  }

  /** Applies a change in a persistent session's replicated subscriptions. */
  changed({ subscriptions, live, sentThrough }: Session): void {
    const first = this.#noteChanges(subscriptions);
    if (first === undefined) return;
    const running = this.#running;
    if (running?.behind === false && first === this.#options.context.broker.head) {
      running.change(this.#filters);
      if (!running.behind) return;
    }
    const cursor = Math.max(live.through, this.sentThrough, Math.min(this.cursor, first));
    this.#skippedThrough = Math.max(
      this.#skippedThrough,
      removedThrough(subscriptions, Math.max(cursor, sentThrough)),
    );
    if (running !== null) this.#follow(running, cursor);
    else if (!this.#isEnded) this.#subscribe(this.#filterSequenceFrom(cursor));
  }

  /**
   * Replaces the filters of a non-persistent session. New filters start at the newest stream position. A
   * client that is behind receives no backlog for a removed filter (MQTT 5.0, 3.10.4).
   */
  set(filters: readonly Filter[]): void {
    const before = this.#filters;
    const running = this.#running;
    this.#filters = new FilterSet(filters, this.#options.session.number);
    if (filters.length === 0) this.close();
    else if (running !== null) {
      if (!running.behind) running.change(this.#filters);
      this.#addedAt = running.behind ? this.#addedSince(before) : NONE_ADDED;
      if (running.behind) this.#follow(running, running.cursor);
    } else if (!this.#isEnded) this.#subscribe({ after: null, filters: this.#filters });
  }

  close(): void {
    this.#isEnded = false;
    this.#stop();
  }

  #offer(message: StoredMessage, filters: FilterSet): boolean {
    const { position, topic, publisher } = message;
    const match = filters.knownMatchOf(topic.name, publisher);
    if (match === null) return true;
    const again = position <= this.resendsThrough;
    const order = this.#orderOf(position);
    return this.#sender.offer({
      progress: this.#progress,
      position,
      message,
      match,
      isRetained: false,
      again,
      order,
    });
  }

  #orderOf(position: number): DeliveryOffer["order"] {
    const committed = this.#progress?.committed ?? 0;
    if (committed >= this.#skippedThrough) return "canonical";
    if (this.#sender.exchanges.hasInflightTable) return "noncanonical";
    // Without an in-flight table, a range with skipped messages can only be committed by advancing through
    // it. Allow that as far as no packet identifier is used twice.
    return position <= Math.min(this.#skippedThrough, committed + this.#options.context.packetIds)
      ? "canonical"
      : "noncanonical";
  }

  #unblock(): void {
    this.#blockedAt = 0;
    this.#awaitsWindow = false;
    this.#running?.resume();
  }

  #follow(running: Subscription, after: number): void {
    running.follow(this.#filterSequenceFrom(after));
    this.#unblock();
  }

  #subscribe({ after, filters, changes = [] }: Omit<SubscribeRequest, "sink">): void {
    this.#running = this.#options.context.broker.subscribe({ after, filters, changes, sink: this });
  }

  #stop(): void {
    if (this.#running === null) return;
    this.#running.close();
    this.#stoppedAt = this.#running.cursor;
    this.#running = null;
  }

  #filterSequenceFrom(after: number): FilterTimeline {
    return filterSequenceOf(() => this.subscriptionRanges(), after, this.#options.session.number);
  }

  subscriptionRanges(): readonly SubscriptionRange[] {
    const { session, context } = this.#options;
    if (session.isPersistent) {
      const { subscriptions = [], sentThrough = 0 } =
        context.broker.state.sessions.byNumber(session.number) ?? {};
      return pendingRanges(subscriptions, Math.max(sentThrough, this.sentThrough));
    }
    return this.#filters.asked.map((filter) => {
      const since = this.#addedAt.get(filter.filter) ?? 0;
      return { ...filter, share: "", since, until: Number.POSITIVE_INFINITY };
    });
  }

  /**
   * Returns the start position of each current filter. Filters that are not in `before` start at the newest
   * stream position.
   */
  #addedSince(before: FilterSet): ReadonlyMap<string, number> {
    const { head } = this.#options.context.broker;
    const known = new Set(before.asked.map(({ filter }) => filter));
    const sinceOf = (filter: string): number => (known.has(filter) ? (this.#addedAt.get(filter) ?? 0) : head);
    return new Map(this.#filters.asked.map(({ filter }) => [filter, sinceOf(filter)]));
  }

  /**
   * Updates the filters from the replicated subscriptions. Returns the lowest position above which they
   * differ from the previous filters, which may equal `#changedAt`, or `undefined` if nothing changed.
   */
  #noteChanges(subscriptions: Session["subscriptions"]): number | undefined {
    const above = (position: number): FilterSet =>
      filtersAbove(subscriptions, position, this.#options.session.number);
    const knownAt = this.#changedAt;
    const known = above(this.#changedAt);
    const later = boundaries(subscriptions, knownAt);
    const first = known.key === this.#filters.key ? later[0] : knownAt;
    if (first === undefined) return undefined;
    this.#changedAt = later.at(-1) ?? knownAt;
    this.#filters = later.length === 0 ? known : above(this.#changedAt);
    return first;
  }
}
