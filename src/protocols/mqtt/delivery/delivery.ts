/**
 * Sends messages to one MQTT client. Read this folder in the following order:
 *
 * - delivery.ts chooses which kind of message to send next.
 * - live-source.ts finds the next message for the client's non-shared subscriptions.
 * - filter-cursor.ts supplies the filters that the client had at each position.
 * - latest-source.ts finds the next message for subscriptions that want only the latest values.
 * - retained-source.ts finds the next retained message for a new subscription.
 * - shared-source.ts finds the next message for the client's shared subscriptions.
 * - replay-reader.ts and stamp.ts supply past messages, if a SUBSCRIBE asks for them.
 * - sender.ts decides whether, when and how each message is sent.
 * - outbox.ts writes packets to the socket, as far as flow control allows.
 * - exchanges.ts, progress.ts and reporter.ts handle acknowledgements and record them in the replicated
 *   state.
 * - shared-subscription-windows.ts limits how many messages each shared subscription may assign to the
 *   client.
 *
 * Each shared subscription takes turns with the others and with the client's non-shared subscriptions.
 * Retained messages go before messages published after the SUBSCRIBE, because clients take the first
 * non-retained message to mean that they have all retained ones.
 *
 * A client with a persistent session may reconnect to any node, which must retransmit with the original
 * packet identifiers. To avoid a Raft commit before each message, all nodes follow two rules:
 *
 * - The packet identifier is computed from the message's position, its broker-wide sequence number.
 * - Messages are sent in the order in which they became due to the session.
 *
 * A delivery that follows both rules is called "canonical", and any node can reproduce it. Any other delivery
 * is saved in the replicated state before it, or any later message, is sent. So is a QoS 2 delivery for a
 * non-shared subscription, because its PUBREL is due even if the message has been removed.
 */

import type { ConnectionBacklog } from "../../../services/overview/statistics/lags.ts";
import type { SubscriptionOptions } from "../../../state-machine/command.ts";
import type { SharedItem } from "../../../state-machine/effects.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import { editsSince } from "../../../state-machine/sessions/subscription-table.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import { currentSession, type DeliveryOptions } from "./context.ts";
import { Exchanges } from "./exchanges.ts";
import { LatestSource, type LocalSubscription } from "./latest-source.ts";
import { type LiveOwner, LiveSource } from "./live-source.ts";
import { Outbox, type OutboxOwner } from "./outbox.ts";
import { type RequestedHistory, type RetainedOwner, RetainedSource } from "./retained-source.ts";
import { Sender } from "./sender.ts";
import { SharedSource } from "./shared-source.ts";

/** Sentinel stream positions: `NEVER` is above every real position, and `NONE` is below. */
const NEVER = Number.POSITIVE_INFINITY;
const NONE = -1;

/**
 * Decides which message to send to one client next: an ordinary one, a retained one, or one from a shared
 * subscription.
 *
 * If the client has no subscriptions and no pending messages, this object need not exist until its first
 * SUBSCRIBE. For a persistent session, `resume` must be called even when the object is created that late.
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
   * The sources of retained, shared-subscription and latest-value messages. They are created on first use,
   * because most clients need none.
   */
  #retained: RetainedSource | null = null;
  #shared: SharedSource | null = null;
  #latest: LatestSource | null = null;
  /** The session's `subscriptionsVersion` when its subscriptions were last read from the replicated state. */
  #version: object | null = null;
  #isRunning = true;
  #isPumpAsked = false;
  /**
   * Retained and shared-subscription messages sometimes have to wait until the client has been sent its older
   * backlog. This is the stream position that the backlog must reach before they are tried again. It is
   * `null` or Infinity if there is nothing to wait for.
   */
  #awaitedCursor: number | null = null;
  /**
   * Whether the client's shared subscriptions are paused while messages for its other subscriptions load from
   * the store. The two kinds take turns. Without the pause, shared messages could use up the client's Receive
   * Maximum before the others have loaded.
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
    this.#version = session.subscriptionsVersion;
    if (session.isPersistent) {
      this.exchanges.reporter.track(this.#live.resume(session));
      this.#addPasses(session, true);
      this.exchanges.resume(session);
    }
    if (session.membershipCount > 0) this.#ensureShared().resume(session);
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
    if (this.#keepsOrder) {
      this.#pumpInOrder();
      if (this.#keepsOrder) this.#relaxOrder();
    }
    if ((this.#shared ?? this.#retained) !== null && !this.#keepsOrder) {
      this.#shared?.pumpBefore(this.#ownTurns);
      this.#retained?.pump(NEVER);
      if (this.#retained?.isHistoryNext === true && this.#live.cursor < this.#nextPass)
        this.#awaitedCursor = this.#nextPass;
    }
    this.#outbox.flush();
    this.#latest?.pump();
    this.#live.pump();
    if (this.#shared !== null && !this.#keepsOrder) this.#pumpSharedAfterLive();
  }

  expired(packetId: number): void {
    const { table } = this.#outbox;
    const { reporter } = this.exchanges;
    const slot = table.find(packetId);
    reporter.dropped(table.exchangeAt(slot), "expired", false);
    reporter.done(slot, packetId);
    // Until this is committed, another node would take a recorded QoS 2 message for sent, and resend it.
    reporter.soon();
  }

  /**
   * Returns the highest stream position up to which the client's ordinary messages may be sent now. Later
   * ones must wait, for example for the retained messages of an earlier SUBSCRIBE.
   */
  liveCeiling(): number {
    if (!this.#isUpToDate()) return NONE;
    if (this.#keepsOrder) {
      this.#relaxOrder();
      if (this.#keepsOrder) return Math.min(this.#nextPass, this.#nextItem);
    }
    if (this.#retained === null) return NEVER;
    if (this.#retained.isHistoryNext) return this.#nextPass;
    // If a client with a backlog has just subscribed to something new, pause the backlog until the new
    // subscription's retained messages are sent. Otherwise those would have to wait for the whole backlog.
    return this.#live.isBehind && this.#nextPass !== NEVER ? NONE : this.#nextPass;
  }

  liveMoved(cursor: number): void {
    if (this.#awaitedCursor !== null && cursor >= this.#awaitedCursor) this.#pumpSoon();
    this.sourceMoved();
  }

  isSubscribedTo(topic: string): boolean {
    return this.#live.filters.matches(topic) || this.#latest?.matches(topic) === true;
  }

  sourceMoved(): void {
    if (this.#awaitsLive && this.#isRunning && this.#isUpToDate()) this.#pumpSharedAfterLive();
  }

  /**
   * Returns whether the subscriptions cached here still match the replicated session. They differ briefly
   * after a persistent session's SUBSCRIBE or UNSUBSCRIBE commits, until `subscriptionsChanged` reloads them.
   * Sending in that interval would use outdated topic filters.
   */
  knowsSubscriptions(): boolean {
    const options = this.#options;
    return !options.session.isPersistent || currentSession(options)?.subscriptionsVersion === this.#version;
  }

  /**
   * Updates the subscriptions of a non-persistent session. `all` has its subscriptions by filter, and `changed`
   * names those that were added, replaced or removed. `wanted` lists the subscriptions that asked for retained
   * messages, and `history` any request for past messages. Both kinds are sent before messages published from now on.
   */
  setFilters(
    all: ReadonlyMap<string, LocalSubscription>,
    changed: readonly string[],
    wanted: readonly SubscriptionOptions[],
    history?: RequestedHistory,
  ): void {
    const isLatest = (name: string): boolean => all.get(name)?.latestMs !== undefined;
    if (this.#isRunning && changed.some((name) => isLatest(name) || this.#latest?.has(name)))
      this.#ensureLatest().set([...all.values()], this.#live);
    this.#live.set(new Map(changed.map((name) => [name, isLatest(name) ? undefined : all.get(name)])));
    if (changed.some((name) => !all.has(name))) this.#retained?.keepHistoryOf(all);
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
    if (session.subscriptionsVersion !== this.#version) {
      const edits = editsSince(session, this.#version);
      this.#version = session.subscriptionsVersion;
      if (session.membershipCount > 0 || this.#shared !== null) this.#ensureShared().changed(session, edits);
      this.#addPasses(session, false);
      if (session.isPersistent) this.#live.changed(session, edits?.map(({ filter }) => filter) ?? null);
      // A removed subscription stays in the replicated session until the cluster knows that none of its
      // messages remain to be delivered. A session can hold only a limited number of those. Report the
      // client's delivery progress, so that the cluster can delete them.
      if (session.activeCount < session.subscriptionCount) this.exchanges.reporter.later();
    }
    this.pump();
  }

  /**
   * Queues the shared-subscription messages that the cluster assigned to this client, and sends them at the
   * end of the event loop turn. The delay lets SUBACK go out first if the messages were committed together
   * with the client's SUBSCRIBE.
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
    this.#latest?.close();
    this.#retained?.close();
    this.#outbox.close();
    return { sentThrough: this.#live.sentThrough };
  }

  /**
   * A counter that rises whenever messages are sent for the client's non-shared subscriptions. For fairness,
   * shared and non-shared subscriptions take turns to send. A waiting shared subscription knows that it is
   * next when this counter has risen.
   */
  get #ownTurns(): number {
    return this.#live.turns + (this.#retained?.turns ?? 0);
  }

  /**
   * The stream position beyond which newly published messages must wait for retained ones. For example, if
   * the client subscribed when message 100 was the newest, this is 100 until that subscription's retained
   * messages are sent. It is `NEVER` if no retained messages are pending.
   */
  get #nextPass(): number {
    return this.#retained?.nextAsOf ?? NEVER;
  }

  /**
   * The stream position beyond which the client's other messages must wait for an unsent shared-subscription
   * message. If that message was assigned when message 100 was the newest, this is 100. A fixed order lets
   * another node work out what to retransmit after a reconnect.
   *
   * It is `NEVER` if no such message is waiting, or if the cluster stores the list of messages to retransmit.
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
   * Stops enforcing a fixed send order once a reconnected client has been sent all its retransmissions. The
   * order was needed to give each message the same packet identifier as on the previous connection.
   *
   * To send in any order, the node must be able to save packet identifiers in the replicated state. On a
   * cluster version without that feature, the order stays fixed. Call this only while `#keepsOrder` holds.
   */
  #relaxOrder(): void {
    const { exchanges } = this;
    // The client may have reconnected in the middle of receiving the past messages that it asked for. Newer
    // messages are sent only after those, so none of the newer ones needs retransmitting. End the
    // retransmission phase now, because shared subscriptions cannot send new messages until it ends.
    if (this.#retained?.isInUncommittedReplay === true) exchanges.isResuming = false;
    exchanges.isResuming &&=
      this.#live.resendsThrough > this.#live.cursor ||
      this.#retained?.isResuming === true ||
      (!exchanges.hasInflightTable && this.#shared?.isResuming === true);
    if (!exchanges.isResuming) exchanges.startInflightTable();
    // If messages no longer have to be sent in a fixed order, try again to send the retained and
    // shared-subscription messages that were waiting for older ones.
    if (!this.#keepsOrder && (this.#retained ?? this.#shared) !== null) this.#pumpSoon();
  }

  #pumpSharedAfterLive(): void {
    this.#awaitsLive = this.#live.isAboutToSend || this.#retained?.isAboutToSend === true;
    if (this.#awaitsLive) return;
    this.#shared?.pumpAll(this.#ownTurns);
    this.#outbox.flush();
  }

  /**
   * Sends retained and shared-subscription messages in a fixed order, which another node can repeat if the
   * client reconnects there:
   *
   * - Retained messages follow everything that was published before their SUBSCRIBE.
   * - A shared-subscription message follows everything that was published before it was assigned to the
   *   client.
   * - If both kinds fall at the same point, the shared-subscription message goes first.
   */
  #pumpInOrder(): void {
    const { cursor, resendsThrough } = this.#live;
    for (let pass = NONE; pass !== this.#nextPass;) {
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

  #ensureLatest(): LatestSource {
    this.#latest ??= new LatestSource({
      delivery: this.#options,
      sender: this.#sender,
      awaitsRetained: () => this.#nextPass !== NEVER,
    });
    return this.#latest;
  }

  #ensureShared(): SharedSource {
    this.#shared ??= new SharedSource(this.#options, this.#sender, this.#live, this);
    return this.#shared;
  }
}
