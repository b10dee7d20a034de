/**
 * Sends messages to one MQTT client. Read this folder in the following order:
 *
 * - delivery.ts chooses which source sends next.
 * - live-source.ts, retained-source.ts and shared-source.ts are the three sources. Each finds its next
 *   message and offers it to the sender.
 * - replay-reader.ts and stamp.ts replay the history that a SUBSCRIBE requests, as part of its retained pass
 *   (the iteration over the matching retained messages).
 * - sender.ts decides whether, when and how an offered message is sent.
 * - outbox.ts writes packets to the socket, as far as flow control allows.
 * - exchanges.ts and progress.ts handle acknowledgements and record them in the replicated state.
 * - shared-subscription-windows.ts limits how many messages each shared subscription may assign to the
 *   client.
 *
 * Each shared subscription takes turns with the others and with the client's non-shared subscriptions. For
 * non-shared subscriptions, retained messages are sent before later live messages, because clients treat the
 * first live message as the end of the retained ones.
 *
 * Any node must be able to resume a persistent session with the same packet identifiers. A delivery is
 * "canonical" if its identifier is derived from the message's position and it is sent in canonical order,
 * that is, ordered by the stream head (the newest position) at which the session acquired the message. A node
 * that resumes the session reproduces that order and those identifiers, so a canonical delivery needs no
 * commit. Any other delivery is recorded in the session's replicated in-flight table before it, or any later
 * message, is sent.
 */

import type { ConnectionBacklog } from "../../../services/overview/lags.js";
import type { SubscriptionOptions } from "../../../state-machine/command.js";
import type { SharedItem, StoredMessage } from "../../../state-machine/effects.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import type { FilterSet } from "../../../topics/filter-set.js";
import { currentSession, type DeliveryOptions } from "./context.js";
import { Exchanges } from "./exchanges.js";
import { type LiveOwner, LiveSource } from "./live-source.js";
import { Outbox, type OutboxOwner } from "./outbox.js";
import { type RequestedHistory, type RetainedOwner, RetainedSource } from "./retained-source.js";
import { Sender } from "./sender.js";
import { SharedSource } from "./shared-source.js";

/** Sentinel stream positions: `NEVER` is above every real position, and `NONE` is below. */
const NEVER = Number.POSITIVE_INFINITY;
const NONE = -1;

/**
 * Chooses the next live, retained or shared-subscription message to send to one client. A session with no
 * subscriptions and no in-flight messages needs no `MqttDelivery` until it subscribes. Unless that session is
 * persistent, it needs no call to `resume` either.
 */
export class MqttDelivery implements OutboxOwner, LiveOwner, RetainedOwner {
  /**
   * The handler for the client's acknowledgements. Call `pump` after passing it those from one chunk of
   * input.
   */
  readonly exchanges: Exchanges;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #sender: Sender;
  readonly #live: LiveSource;
  /**
   * The sources of retained and shared-subscription messages. They are created on first use, because most
   * clients need neither.
   */
  #retained: RetainedSource | null = null;
  #shared: SharedSource | null = null;
  /**
   * The session's subscriptions as last seen by this delivery. The replicated state replaces the array on
   * each change, so comparing references detects changes.
   */
  #subscriptions: Session["subscriptions"] | null = null;
  #isRunning = true;
  #isPumpAsked = false;
  /**
   * The position that the live stream must reach before retained or shared-subscription messages can
   * continue, or `null` if none are waiting.
   */
  #awaitedCursor: number | null = null;
  /**
   * Whether shared subscriptions are leaving the free send window to live or history messages, which will be
   * sent in a later event loop turn.
   */
  #awaitsLive = false;

  constructor(options: DeliveryOptions) {
    this.#options = options;
    this.#outbox = new Outbox(options, this);
    this.exchanges = new Exchanges(options, this.#outbox, this);
    this.#sender = new Sender(options, this.#outbox, this.exchanges);
    this.#live = new LiveSource(options, this.#sender, this);
  }

  backlog(): ConnectionBacklog | null {
    const { isBehind, cursor } = this.#live;
    const { unacknowledged } = this.#outbox;
    if (!isBehind && unacknowledged === 0) return null;
    return { cursor, subscriptions: isBehind ? this.#live.subscriptionRanges() : [], unacknowledged };
  }

  /** Whether the client is catching up from memory or the store, instead of receiving messages live. */
  get isBehind(): boolean {
    return this.#live.isBehind || this.#retained?.isHistoryNext === true;
  }

  /**
   * Resumes delivery from the session's replicated state. Must be called once, after CONNACK and before any
   * SUBSCRIBE is submitted.
   */
  resume(session: Session): void {
    this.#subscriptions = session.subscriptions;
    if (session.isPersistent) {
      this.exchanges.reporter.track(this.#live.resume(session));
      this.#addPasses(session, true);
      this.exchanges.resume(session);
    }
    if (session.memberships.length > 0) this.#ensureShared().resume(session);
    this.pump();
  }

  /**
   * Sends as many messages as flow control allows, starting with the message source that has waited longest.
   */
  pump(): void {
    if (!this.#isRunning) return;
    this.#outbox.flush();
    if (!this.#isUpToDate()) return;
    if (this.#keepsOrder) this.#pumpInOrder();
    this.#relaxOrder();
    if (!this.#keepsOrder) {
      this.#shared?.pumpBefore(this.#ownTurns);
      this.#retained?.pump(NEVER);
      if (this.#retained?.isHistoryNext === true && this.#live.cursor < this.#nextPass)
        this.#awaitedCursor = this.#nextPass;
    }
    this.#outbox.flush();
    this.#live.pump();
    if (this.#shared !== null && !this.#keepsOrder) this.#pumpSharedAfterLive();
  }

  expired(packetId: number): void {
    const { table } = this.#outbox;
    this.exchanges.reporter.abandon(table.exchangeAt(table.find(packetId)));
  }

  /** Returns the highest position at which a live message may be sent now. Later messages have to wait. */
  liveCeiling(): number {
    if (!this.#isUpToDate()) return NONE;
    this.#relaxOrder();
    if (this.#keepsOrder) return Math.min(this.#nextPass, this.#nextItem);
    if (this.#retained?.isHistoryNext === true) return this.#nextPass;
    // Hold back a lagging client's backlog while retained messages are pending, so that they do not wait
    // behind it.
    return this.#live.isBehind && this.#nextPass !== NEVER ? NONE : this.#nextPass;
  }

  liveMoved(cursor: number): void {
    if (this.#awaitedCursor !== null && cursor >= this.#awaitedCursor) this.#pumpSoon();
    this.sourceMoved();
  }

  sourceMoved(): void {
    if (this.#awaitsLive && this.#isRunning && this.#isUpToDate()) this.#pumpSharedAfterLive();
  }

  /**
   * Returns whether this delivery has seen the session's current subscriptions. The result is false from the
   * commit of a persistent session's SUBSCRIBE or UNSUBSCRIBE until `subscriptionsChanged` is called. During
   * that time, the filters may be wrong for the newest messages.
   */
  knowsSubscriptions(): boolean {
    const options = this.#options;
    return !options.session.isPersistent || currentSession(options)?.subscriptions === this.#subscriptions;
  }

  /**
   * Replaces the filters of a non-persistent session, starting at the newest stream position. The retained
   * messages that match `wanted`, and the history requested by `history`, are sent first.
   */
  setFilters(
    filters: readonly SubscriptionOptions[],
    wanted: readonly SubscriptionOptions[],
    history?: RequestedHistory,
  ): void {
    this.#live.set(filters);
    this.#retained?.keepHistoryOf(filters);
    if (wanted.length > 0) this.#ensureRetained().requestRetained(wanted);
    if (history !== undefined) this.#ensureRetained().requestHistory(history);
    this.pump();
  }

  /** Updates the delivery after one of the session's `subscribe` or `unsubscribe` commands was applied. */
  subscriptionsChanged(): void {
    const session = currentSession(this.#options);
    if (session === undefined || !this.#isRunning) return;
    if (session.subscriptions !== this.#subscriptions) {
      this.#subscriptions = session.subscriptions;
      if (session.memberships.length > 0 || this.#shared !== null) this.#ensureShared().changed(session);
      this.#addPasses(session, false);
      if (session.isPersistent) this.#live.changed(session);
      // Report progress so that ended subscriptions are freed. The replicated state holds a limited number of
      // them, and removes each once the session's cursor has passed its end.
      if (session.subscriptions.some(({ until }) => until !== NEVER)) this.exchanges.reporter.later();
    }
    this.pump();
  }

  /**
   * Queues the messages that shared subscriptions assigned to this session. They are sent at the end of the
   * event loop turn, so that a SUBACK from the same log entry is sent first.
   */
  assigned(items: readonly SharedItem[]): void {
    this.#ensureShared().add(items, this.#ownTurns);
    this.#pumpSoon();
  }

  /** Sends the `$SYS` messages that `filters` match, at QoS 0. They are dropped if the client is slow. */
  announce(messages: readonly StoredMessage[], filters: FilterSet, isRetained: boolean): void {
    if (!this.#isRunning) return;
    for (const message of messages) {
      const match = filters.matchFor(message.topic.name);
      if (match === null) continue;
      const { position } = message;
      if (
        !this.#sender.offer({
          progress: null,
          position,
          message,
          match,
          isRetained,
          again: false,
          order: "canonical",
        })
      )
        this.#options.context.metrics.dropped("slow_watcher", 1);
    }
    this.#outbox.flush();
  }

  /**
   * Stops delivery when the connection closes. The caller must then submit `close-session` with the returned
   * position.
   */
  close(): { readonly sentThrough: number } {
    if (this.#isRunning) this.exchanges.reporter.close();
    this.#isRunning = false;
    this.#live.close();
    this.#retained?.close();
    this.#outbox.close();
    return { sentThrough: this.#live.sentThrough };
  }

  /**
   * A counter that increases whenever the client's non-shared subscriptions have sent messages. Shared
   * subscriptions use it to take turns with them.
   */
  get #ownTurns(): number {
    return this.#live.turns + (this.#retained?.turns ?? 0);
  }

  /**
   * The stream position at which the next set of retained messages is due in the send order, or `NEVER` if
   * none is pending.
   */
  get #nextPass(): number {
    return this.#retained?.nextAsOf ?? NEVER;
  }

  /**
   * The stream position at which the next shared-subscription message is due in the send order, or `NEVER`.
   * These messages are ordered by position only while the session has no in-flight table, because the
   * replicated state does not record the order of assignments made at the same position.
   */
  get #nextItem(): number {
    return this.exchanges.hasInflightTable ? NEVER : (this.#shared?.nextAsOf ?? NEVER);
  }

  /**
   * Whether messages must be sent in canonical order, the order that any node resuming the session would
   * reproduce. A persistent session requires it until every message that an earlier connection may have sent
   * has its packet identifier again, and for as long as the session has no in-flight table.
   */
  get #keepsOrder(): boolean {
    return (
      this.#options.session.isPersistent && (this.exchanges.isResuming || !this.exchanges.hasInflightTable)
    );
  }

  /**
   * Lifts the strict send order of a resumed session once all retransmissions are done. From then on, the
   * session uses a replicated in-flight table, if the cluster version supports it.
   */
  #relaxOrder(): void {
    if (!this.#keepsOrder) return;
    const { exchanges } = this;
    // End the retransmission phase on reaching an unfinished history replay. Shared subscriptions would
    // otherwise wait for the whole replay.
    if (this.#retained?.isInUncommittedReplay === true) exchanges.isResuming = false;
    exchanges.isResuming &&=
      this.#live.resendsThrough > this.#live.cursor ||
      this.#retained?.isResuming === true ||
      (!exchanges.hasInflightTable && this.#shared?.isResuming === true);
    if (!exchanges.isResuming) exchanges.startInflightTable();
    // Retry retained and shared-subscription messages, which the strict send order may have blocked.
    if (!this.#keepsOrder && (this.#retained ?? this.#shared) !== null) this.#pumpSoon();
  }

  #pumpSharedAfterLive(): void {
    this.#awaitsLive = this.#live.isAboutToSend || this.#retained?.isAboutToSend === true;
    if (this.#awaitsLive) return;
    this.#shared?.pumpAll(this.#ownTurns);
    this.#outbox.flush();
  }

  /**
   * Sends messages in canonical order, which any node can reproduce. At each stream position, the live
   * message is first, then shared-subscription messages, then retained messages.
   */
  #pumpInOrder(): void {
    const { cursor, resendsThrough } = this.#live;
    for (let pass = NONE; pass !== this.#nextPass; ) {
      pass = this.#nextPass;
      if (this.exchanges.hasInflightTable) this.#shared?.pumpPersisted();
      else this.#shared?.pumpAsGiven(Math.min(cursor, pass));
      this.#retained?.pump(Math.min(cursor, this.#nextItem - 1));
    }
    const ahead = [this.#nextPass, this.#nextItem, resendsThrough].filter((position) => position > cursor);
    this.#awaitedCursor = Math.min(...ahead);
  }

  #isUpToDate(): boolean {
    if (this.knowsSubscriptions()) return true;
    this.#pumpSoon();
    return false;
  }

  #pumpSoon(): void {
    if (this.#isPumpAsked) return;
    this.#isPumpAsked = true;
    this.#options.context.clock.soon(() => {
      this.#isPumpAsked = false;
      this.#awaitedCursor = null;
      this.subscriptionsChanged();
    });
  }

  #addPasses(session: Session, isResumed: boolean): void {
    if (session.passes.length > 0) this.#ensureRetained().add(session.passes, isResumed);
  }

  #ensureRetained(): RetainedSource {
    this.#retained ??= new RetainedSource(this.#options, this.#sender, this.#live, this);
    return this.#retained;
  }

  #ensureShared(): SharedSource {
    this.#shared ??= new SharedSource(this.#options, this.#sender, this.#live, this);
    return this.#shared;
  }
}
