/**
 * Finds the messages for a client's non-shared subscriptions: newly published ones, or stored ones if the
 * client has fallen behind. For a persistent session, each message is matched against the filters that the
 * session had when it was published. Other sessions use their connection's filters.
 */
import { gapBetween } from "../../../state-machine/drops.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import { deliverAlike } from "../../../topics/filter.ts";
import { type Filter, FilterSet } from "../../../topics/filter-set.ts";
import type {
  DeliveryBatch,
  FilterTimeline,
  SubscribeRequest,
  SubscriberSink,
  Subscription,
} from "../../../topics/subscriber.ts";
import type { DeliveryOptions } from "./context.ts";
import { LIVE } from "./exchange-table.ts";
import { FilterCursor, type RangeSource } from "./filter-cursor.ts";
import { reportGap } from "./lost.ts";
import { SourceProgress } from "./progress.ts";
import type { DeliveryOffer, Sender } from "./sender.ts";
import {
  boundaries,
  currentFilters,
  NO_FILTERS,
  pendingRanges,
  rangeAbove,
  rangeOf,
  removedThrough,
  type SubscriptionRange,
} from "./subscription-ranges.ts";

/**
 * The callbacks through which `LiveSource`, which sends a client's ordinary messages, asks how far it may
 * send and reports its progress. They let `MqttDelivery` pause those messages, for example to send the
 * retained messages of a new subscription first.
 */
export interface LiveOwner {
  liveCeiling(): number;
  liveMoved(cursor: number): void;
  knowsSubscriptions(): boolean;
}

/**
 * A derived set of filters has a queue of its own. After this many messages for each filter without a change, it is
 * built again, so that clients with equal filters share their queue and encoded packets.
 */
const SETTLED_MESSAGES = 4;

export class LiveSource implements SubscriberSink, RangeSource {
  /**
   * Counts the batches of messages sent for the client's non-shared subscriptions. Its shared subscriptions
   * watch this count, so that the two kinds take turns.
   */
  turns = 0;
  backlogThrough = 0;
  readonly #options: DeliveryOptions;
  readonly #sender: Sender;
  readonly #owner: LiveOwner;
  /**
   * Tracks which messages the client has been sent and has acknowledged, so that this can be saved in the
   * replicated state. It is `null` if the session is not persistent.
   */
  #progress: SourceProgress | null = null;
  #filters = NO_FILTERS;
  #running: Subscription | null = null;
  /**
   * The stream position at which reading messages for this client was stopped, so that it can continue from
   * there. For example, reading stops briefly when the subscribed topic is deleted.
   */
  #stoppedAt = 0;
  /**
   * Whether reading messages for this client has stopped because the subscribed topic was deleted. Reading is
   * restarted shortly, in case the topic is created again.
   */
  #isEnded = false;
  /**
   * The sequence number of the message that could not be sent to the client yet, or 0 if sending is not
   * blocked. If the output buffer filled up before the next message was even read, its number is unknown, and
   * 1 is used as a placeholder.
   */
  #blockedAt = 0;
  #awaitsWindow = false;
  /**
   * Whether sending has just restarted after a pause, such as for a full socket buffer, and the client's next
   * message is still being loaded.
   */
  #isResumed = false;
  /**
   * The sequence number up to which this node has decided to skip messages for the client, for example
   * because UNSUBSCRIBE dropped its backlog. Other nodes learn of that only when the session's progress is
   * committed up to here. Until then, they could still send those messages if the client reconnects.
   */
  #skippedThrough = 0;
  /**
   * For each topic filter added while the client had a backlog, the stream position at which it was added.
   * The filter must not match older messages in the backlog. Only non-persistent sessions use this map.
   */
  #addedAt: Map<string, number> | null = null;
  /**
   * The client's current topic filters apply to the messages after this stream position. If its persistent
   * session records a SUBSCRIBE or UNSUBSCRIBE at a later position, the filters are out of date.
   */
  #changedAt = 0;
  /**
   * Supplies the filters for each part of the stream. It is `null` while `#filters` will do, because they are not
   * derived and apply to all messages that are still to be sent.
   */
  #filterCursor: FilterCursor | null = null;
  /** The number of messages sent with derived filters since they last changed. */
  #sentSinceChange = 0;

  constructor(options: DeliveryOptions, sender: Sender, owner: LiveOwner) {
    this.#options = options;
    this.#sender = sender;
    this.#owner = owner;
  }

  /**
   * The client's current non-shared topic filters. Older messages in its backlog may still be matched against
   * earlier filters.
   */
  get filters(): FilterSet {
    return this.#filters;
  }

  /**
   * The stream position up to which every message for the client's non-shared subscriptions has been sent or
   * skipped. If the client has no such subscription, it is the newest position.
   */
  get cursor(): number {
    return this.#running?.cursor ?? (this.#isEnded ? this.#stoppedAt : this.#options.context.broker.head);
  }

  /** Returns the cursor to report to the cluster. It ignores what was skipped with outdated filters. */
  progressCursor(): number {
    const cursor = this.#owner.knowsSubscriptions() ? (this.#running?.cursor ?? this.#stoppedAt) : 0;
    return Math.max(this.sentThrough, cursor);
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
   * Whether a client with a backlog is ready for more messages, and is only waiting for the next one to load
   * from the store. This object's `moved` or `failed` method is called when loading ends.
   */
  get isAboutToSend(): boolean {
    return this.#isResumed && this.isBehind;
  }

  /**
   * Returns whether the client's non-shared subscriptions are finished with all messages up to the sequence
   * number `asOf`. A message is finished once it is sent, or once the decision to skip it is committed.
   * Before that commit, another node could still send it after a reconnect.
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
    if (this.#filterCursor !== null && filters.isDerived) this.#countTowardsRebuild(taken);
    if (this.#progress !== null && taken > 0) this.#progress.sentThrough = messages[taken - 1]?.position ?? 0;
    // Remember whether sending stopped because the client has too many unacknowledged messages. If so, there
    // is no point in retrying until there is room again. Being at that limit does not always stop sending,
    // since QoS 0 messages are exempt (MQTT 5.0, 4.9).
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
    this.#progress?.abandonOrphans(this.#sender.exchanges.reporter);
    this.#owner.liveMoved(cursor);
  }

  skipped(messages: number, through: number): void {
    if (through > (this.#progress?.offlineAbove ?? 0))
      this.#options.context.metrics.dropped("offline", messages);
  }

  gap(after: number, resumedAt: number): void {
    reportGap(this.#options, after, resumedAt);
    const nowMs = Math.floor(this.#options.context.broker.nowMs());
    this.#sender.exchanges.reporter.noteDrop(LIVE, gapBetween(after, resumedAt, nowMs));
    // Retention has deleted the messages up to `resumedAt` on this node. Remember to commit that the client
    // skips them, or a node that still has them would send them after a reconnect. This is not done for a
    // session that is still in an older release's format (`hasInflightTable` is false).
    if (this.#sender.exchanges.hasInflightTable)
      this.#skippedThrough = Math.max(this.#skippedThrough, resumedAt);
  }

  /**
   * Called when the topic to which the client subscribes is deleted. Subscribes again, in case the topic is
   * recreated. This is deferred, so that it does not run in the middle of the deletion.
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

  /**
   * Continues sending the messages of the client's non-shared subscriptions after a pause. Does nothing if
   * the client cannot take more yet, or if other messages must go first, such as the retained messages for a
   * new subscription.
   */
  pump(): void {
    const { outbox } = this.#sender;
    if (this.#blockedAt === 0 || !outbox.isWritable || (this.#awaitsWindow && outbox.capacity <= 0)) return;
    if (this.#blockedAt > this.#owner.liveCeiling()) return;
    this.#isResumed = true;
    this.#unblock();
  }

  /**
   * Restarts the non-shared subscriptions of a reconnected persistent session, from its last committed
   * acknowledgement. Returns the object that tracks their further acknowledgements.
   */
  resume({ subscriptions, live: state, sentThrough, openedAt, closedAt }: Session): SourceProgress {
    this.backlogThrough = openedAt;
    const sent = Math.max(state.through, sentThrough);
    this.#progress = new SourceProgress(LIVE, {
      state,
      reader: this,
      end: Number.POSITIVE_INFINITY,
      resendsThrough: sentThrough,
      quietThrough: openedAt,
      offlineAbove: Math.min(closedAt, sent),
    });
    this.#skippedThrough = removedThrough(subscriptions, sent);
    this.#stoppedAt = Math.max(state.through, this.#skippedThrough);
    const { filters, changedAt } = currentFilters(subscriptions, this.#options.session.number);
    this.#changedAt = changedAt;
    this.#filters = filters;
    const way = this.#filterSequenceFrom(state.through);
    if (way.filters.size > 0) this.#subscribe(way);
    return this.#progress;
  }

  /**
   * Switches to a persistent session's new topic filters, after its SUBSCRIBE or UNSUBSCRIBE was committed.
   * `edited` names the filters that may have changed, or is `null` if any may have.
   */
  changed(session: Session, edited: readonly string[] | null): void {
    const names = new Set(
      edited ?? [...this.#filters.asked, ...session.subscriptions].map((it) => it.filter),
    );
    const byFilter = new Map(Array.from(names, (name) => [name, session.subscriptionsTo(name, "")]));
    const first = this.#noteChanges(byFilter);
    if (first === undefined) return;
    if (first === this.#options.context.broker.head && this.#changeLive()) return;
    const cursor = Math.max(session.live.through, this.sentThrough, Math.min(this.cursor, first));
    const sent = Math.max(cursor, session.sentThrough);
    for (const ranges of byFilter.values())
      this.#skippedThrough = Math.max(this.#skippedThrough, removedThrough(ranges, sent));
    if (this.#running !== null) this.#follow(this.#running, cursor);
    else if (!this.#isEnded) this.#subscribe(this.#filterSequenceFrom(cursor));
  }

  /**
   * Changes the topic filters of a non-persistent session. A filter without options in `changes` is removed. An
   * added filter matches only messages published from now on. Unsent messages for a removed filter are dropped
   * (MQTT 5.0, 3.10.4).
   */
  set(changes: ReadonlyMap<string, Filter | undefined>): void {
    const { head } = this.#options.context.broker;
    this.#addedAt ??= new Map();
    for (const [name, filter] of changes) {
      if (filter === undefined) this.#addedAt.delete(name);
      else if (this.#filters.get(name) === undefined) this.#addedAt.set(name, head);
    }
    this.#applyChanges(changes);
    if (this.#filters.size === 0) this.close();
    else if (this.#running === null) {
      if (this.#isEnded) return;
      this.#subscribe({ after: null, filters: this.#filters });
    } else {
      if (!this.#changeLive() && this.#running !== null) this.#follow(this.#running, this.#running.cursor);
      return;
    }
    this.#addedAt = null;
    this.#filterCursor = null;
  }

  close(): void {
    this.#isEnded = false;
    this.#stop();
  }

  #offer(message: StoredMessage, filters: FilterSet): boolean {
    const { position, topic, sessionNumber } = message;
    const match = filters.knownMatchOf(topic.name, sessionNumber);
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
    // Decide whether this message may be sent at once ("canonical") or must wait for a Raft commit
    // ("noncanonical"). It would normally wait until the skipping of messages up to `#skippedThrough` is
    // committed.
    //
    // But this session, in an older release's format, can commit only as far as it has sent. To avoid a
    // deadlock, keep sending up to that position, as long as the packet identifiers do not wrap around.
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

  /**
   * Switches to the current filters for the messages published from now on. Returns false if the client is behind,
   * or has just fallen behind, so that the change must be applied to its backlog too.
   */
  #changeLive(): boolean {
    const running = this.#running;
    if (running === null || running.behind) return false;
    const head = Math.max(this.#changedAt, this.#options.context.broker.head);
    const isDerived = this.#filters.isDerived;
    // The topic broker can follow only one log of changes, and a backlog needs that of the cursor.
    running.change(isDerived ? this.#ensureFilterCursor().above(head) : this.#filters);
    if (running.behind) return false;
    this.#addedAt = null;
    if (isDerived) this.#filterCursor?.timelineFrom(head);
    else this.#filterCursor = null;
    return true;
  }

  #countTowardsRebuild(messages: number): void {
    this.#sentSinceChange += messages;
    if (this.#sentSinceChange <= SETTLED_MESSAGES * this.#filters.size) return;
    this.#sentSinceChange = 0;
    this.#options.context.clock.soon(() => {
      if (this.#running?.behind !== false || !this.#owner.knowsSubscriptions()) return;
      this.#filters = new FilterSet(this.#filters.asked, this.#options.session.number);
      this.#filterCursor = null;
      this.#running.change(this.#filters);
    });
  }

  #ensureFilterCursor(): FilterCursor {
    this.#filterCursor ??= new FilterCursor(
      this,
      this.#options.session.number,
      this.#filters,
      this.#changedAt,
    );
    return this.#filterCursor;
  }

  #filterSequenceFrom(after: number): FilterTimeline {
    const timeline = this.#ensureFilterCursor().timelineFrom(after);
    if (timeline.filters.key !== this.#filters.key) return timeline;
    if (timeline.changes.length === 0 && !this.#filters.isDerived) this.#filterCursor = null;
    // The timeline usually starts with the current filters. If so, keep one object instead of two.
    return { ...timeline, filters: this.#filters };
  }

  subscriptionRanges(): readonly SubscriptionRange[] {
    if (this.#options.session.isPersistent) return this.#pending(({ subscriptions }) => subscriptions);
    return this.#filters.asked.map((filter) => this.#localRange(filter));
  }

  rangesOf(name: string): readonly SubscriptionRange[] {
    if (this.#options.session.isPersistent) return this.#pending((it) => it.subscriptionsTo(name, ""));
    const filter = this.#filters.get(name);
    return filter === undefined ? [] : [this.#localRange(filter)];
  }

  #pending(select: (session: Session) => readonly SubscriptionRange[]): readonly SubscriptionRange[] {
    const session = this.#options.context.broker.state.sessions.byNumber(this.#options.session.number);
    if (session === undefined) return [];
    return pendingRanges(select(session), Math.max(session.sentThrough, this.sentThrough));
  }

  #localRange(options: Filter): SubscriptionRange {
    return rangeOf(options, this.#addedAt?.get(options.filter) ?? 0, Number.POSITIVE_INFINITY);
  }

  #applyChanges(changes: ReadonlyMap<string, Filter | undefined>): void {
    const filterCursor = this.#ensureFilterCursor();
    this.#filters = this.#filters.with(changes, this.#options.session.number);
    this.#sentSinceChange = 0;
    for (const name of changes.keys()) filterCursor.changed(name);
  }

  /**
   * Updates the client's topic filters, given its persistent session's subscriptions to those that may have
   * changed. Returns the stream position after which the old filters no longer apply, or `undefined` if nothing
   * has changed.
   *
   * Positions alone cannot reveal every change: two SUBSCRIBEs with no publish in between take effect at the
   * same position. So the filters are compared too.
   */
  #noteChanges(byFilter: ReadonlyMap<string, readonly SubscriptionRange[]>): number | undefined {
    const knownAt = this.#changedAt;
    const later = boundaries([...byFilter.values()].flat(), knownAt);
    const changedAt = later.at(-1) ?? knownAt;
    const changes = new Map<string, Filter | undefined>();
    let first = later[0];
    for (const [name, ranges] of byFilter) {
      if (!deliverAlike(rangeAbove(ranges, knownAt), this.#filters.get(name))) first = knownAt;
      changes.set(name, rangeAbove(ranges, changedAt));
    }
    if (first === undefined && this.#filterCursor === null) return undefined;
    this.#applyChanges(changes);
    this.#changedAt = changedAt;
    return first;
  }
}
