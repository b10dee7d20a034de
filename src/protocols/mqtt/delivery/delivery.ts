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
 * Decides which message to send to one client next: an ordinary one, a retained one, or one from a shared
 * subscription.
 *
 * For an empty session, creating this object can wait until the first SUBSCRIBE. A persistent session must
 * then still call `resume`.
 */
export class MqttDelivery implements OutboxOwner, LiveOwner, RetainedOwner {
  /**
   * Handles the client's PUBACK, PUBREC and PUBCOMP packets. These make room for more messages, so call
   * `pump` after each batch of them.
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
   * The session's subscription list as it was last read from the replicated state. The state replaces the
   * array on each change, so comparing references detects changes.
   */
  #subscriptions: Session["subscriptions"] | null = null;
  #isRunning = true;
  #isPumpAsked = false;
  /**
   * When the client's ordinary messages have been sent up to this stream position, try again to send the
   * retained and shared-subscription messages that wait behind them. `null` if none are waiting.
   */
  #awaitedCursor: number | null = null;
  /**
   * Whether shared-subscription messages are held back while the client's non-shared messages are being
   * loaded. The non-shared messages are next in turn, so the client's capacity for in-flight messages is kept
   * free for them.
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
   * Sends the client as many waiting messages as flow control allows. Its shared and non-shared subscriptions
   * take turns, starting with whichever has waited longest.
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

  /**
   * Returns the highest stream position up to which the client's ordinary messages may be sent now. Later
   * ones must wait, for example for the retained messages of an earlier SUBSCRIBE.
   */
  liveCeiling(): number {
    if (!this.#isUpToDate()) return NONE;
    this.#relaxOrder();
    if (this.#keepsOrder) return Math.min(this.#nextPass, this.#nextItem);
    if (this.#retained?.isHistoryNext === true) return this.#nextPass;
    // If a lagging client is also due to receive retained messages, send those first and pause its ordinary
    // messages. Otherwise the retained messages would wait until it has caught up.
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
   * Returns whether this object's copy of the session's subscriptions is current. For a persistent session,
   * the copy is stale from the commit of a SUBSCRIBE or UNSUBSCRIBE until `subscriptionsChanged` is called. A
   * stale copy may select the wrong messages.
   */
  knowsSubscriptions(): boolean {
    const options = this.#options;
    return !options.session.isPersistent || currentSession(options)?.subscriptions === this.#subscriptions;
  }

  /**
   * Replaces the subscriptions of a non-persistent session with `filters`. `wanted` lists the subscriptions
   * that asked for retained messages, and `history` any request for past messages. Both kinds are sent before
   * messages published from now on.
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

  /**
   * Reloads the session's subscriptions from the replicated state, and sends the messages that are now due.
   * Call this after the client's SUBSCRIBE or UNSUBSCRIBE was committed.
   */
  subscriptionsChanged(): void {
    const session = currentSession(this.#options);
    if (session === undefined || !this.#isRunning) return;
    if (session.subscriptions !== this.#subscriptions) {
      this.#subscriptions = session.subscriptions;
      if (session.memberships.length > 0 || this.#shared !== null) this.#ensureShared().changed(session);
      this.#addPasses(session, false);
      if (session.isPersistent) this.#live.changed(session);
      // After UNSUBSCRIBE, the cluster keeps a subscription until the client is known to be past its last
      // message. It can keep only a limited number, so tell it how far the client has got.
      if (session.subscriptions.some(({ until }) => until !== NEVER)) this.exchanges.reporter.later();
    }
    this.pump();
  }

  /**
   * Queues the shared-subscription messages that the cluster assigned to this client. They may have been
   * committed together with its SUBSCRIBE. Sending waits until the end of the event loop turn, so that the
   * SUBACK goes first.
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
   * Stops sending messages to the client when its connection closes. Returns the stream position up to which
   * messages may have been sent. The caller must submit a `close-session` command with that position.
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
   * How many times messages were sent for the client's non-shared subscriptions. Shared and non-shared
   * subscriptions alternate, so an increase means that the shared ones may send next.
   */
  get #ownTurns(): number {
    return this.#live.turns + (this.#retained?.turns ?? 0);
  }

  /**
   * The stream position at which the client made its oldest SUBSCRIBE that still has retained messages to
   * send, or `NEVER` if there is none. Messages published after that position must wait for those retained
   * messages.
   */
  get #nextPass(): number {
    return this.#retained?.nextAsOf ?? NEVER;
  }

  /**
   * The stream position at which the client was assigned its oldest unsent shared-subscription message.
   * Messages published later must wait for it, so that every node would send in the same order.
   *
   * It is `NEVER` if there is no such message. It is also `NEVER` if the cluster stores the session's
   * in-flight messages, which makes this ordering unnecessary.
   */
  get #nextItem(): number {
    return this.exchanges.hasInflightTable ? NEVER : (this.#shared?.nextAsOf ?? NEVER);
  }

  /**
   * Whether messages must be sent in a fixed order. If the client reconnects to another node, that order lets
   * the node work out which packet identifier each message had. A persistent session needs this in two cases:
   *
   * - It has just reconnected, and its retransmissions are not finished.
   * - The cluster does not store the packet identifiers of its in-flight messages.
   */
  get #keepsOrder(): boolean {
    return (
      this.#options.session.isPersistent && (this.exchanges.isResuming || !this.exchanges.hasInflightTable)
    );
  }

  /**
   * Lifts the fixed order between a persistent session's ordinary, retained and shared-subscription messages,
   * once its retransmissions are finished. Until then, that order lets any node recompute the packet
   * identifiers. Afterwards, the cluster stores the identifiers that cannot be recomputed. The order stays
   * fixed if the cluster version is too old for that.
   */
  #relaxOrder(): void {
    if (!this.#keepsOrder) return;
    const { exchanges } = this;
    // If the previous connection ended during a replay of past messages, it sent nothing that comes after the
    // replay. So retransmission is over. Record that now, or shared subscriptions would wait for the whole
    // replay.
    if (this.#retained?.isInUncommittedReplay === true) exchanges.isResuming = false;
    exchanges.isResuming &&=
      this.#live.resendsThrough > this.#live.cursor ||
      this.#retained?.isResuming === true ||
      (!exchanges.hasInflightTable && this.#shared?.isResuming === true);
    if (!exchanges.isResuming) exchanges.startInflightTable();
    // If the fixed order was just lifted, retry the retained and shared-subscription messages that were held
    // back behind older ones.
    if (!this.#keepsOrder && (this.#retained ?? this.#shared) !== null) this.#pumpSoon();
  }

  #pumpSharedAfterLive(): void {
    this.#awaitsLive = this.#live.isAboutToSend || this.#retained?.isAboutToSend === true;
    if (this.#awaitsLive) return;
    this.#shared?.pumpAll(this.#ownTurns);
    this.#outbox.flush();
  }

  /**
   * Sends retained and shared-subscription messages in the order in which they became due to the client, so
   * that any node would pick the same order after a reconnect. A retained message becomes due at SUBSCRIBE,
   * and a shared one when it is assigned. Both wait for ordinary messages published before then. On a tie,
   * shared ones go first.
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
