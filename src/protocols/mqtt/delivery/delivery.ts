/**
 * Everything that goes out to one MQTT client. Read the folder in this order:
 *
 *     delivery.ts                              which source sends next
 *     live-, retained-, shared-source.ts       the three sources: each finds its next message and offers it
 *     past-reader.ts, stamp.ts                 the stored messages that a SUBSCRIBE asks for, as a part of its retained pass
 *     sender.ts                                whether, when and how an offered message is sent
 *     outbox.ts                                packets to the socket, as far as the client's windows allow
 *     exchanges.ts, progress.ts                acknowledgements, and their way into the replicated state
 *     share-windows.ts                         how many messages each share may give the client
 *
 * Each share takes turns with the others and with the client's own subscriptions. Those keep their order: retained messages come before
 * later live ones, because clients take the first live message as the end of the retained ones.
 *
 * Any node must be able to go on with a kept session, under the same packet identifiers. A canonical delivery needs no commit for that: its
 * identifier is derived from its position, and it goes in the canonical order, by the head at which the session came to have it. A node that resumes
 * the session goes the same way and gives out the same identifiers. Any other delivery is persisted in the session's in-flight table before it, or
 * anything after it, is sent.
 */

import type { Backlog } from "../../../services/overview/lags.js";
import type { SubscriptionOptions } from "../../../state-machine/command.js";
import type { SharedItem, StoredMessage } from "../../../state-machine/effects.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import type { FilterSet } from "../../../topics/filter-set.js";
import { type DeliveryOptions, presentSession } from "./context.js";
import { Exchanges } from "./exchanges.js";
import { type LiveOwner, LiveSource } from "./live-source.js";
import { Outbox, type OutboxOwner } from "./outbox.js";
import { type RetainedOwner, RetainedSource, type WantedPast } from "./retained-source.js";
import { Sender } from "./sender.js";
import { SharedSource } from "./shared-source.js";

/** Heads above and below all others. */
const NEVER = Number.POSITIVE_INFINITY;
const NONE = -1;

/** A session without subscriptions and open exchanges needs no delivery before it subscribes; unless it is kept, no `resume` either. */
export class Delivery implements OutboxOwner, LiveOwner, RetainedOwner {
  /** Takes the client's acknowledgements. `pump` is to be called when their chunk is read. */
  readonly exchanges: Exchanges;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #sender: Sender;
  readonly #live: LiveSource;
  /** Made on first use: most clients need neither. */
  #retained: RetainedSource | null = null;
  #shared: SharedSource | null = null;
  /** The subscriptions that the sources use. Compared by identity: the state replaces the array at each change. */
  #subscriptions: Session["subscriptions"] | null = null;
  #isRunning = true;
  #isPumpAsked = false;
  /** Another source can go on when the live cursor has come to this position. */
  #awaitedCursor: number | null = null;
  /** Shares leave the free room to the live source or the past, which send in a later turn of the event loop. */
  #awaitsLive = false;

  constructor(options: DeliveryOptions) {
    this.#options = options;
    this.#outbox = new Outbox(options, this);
    this.exchanges = new Exchanges(options, this.#outbox, this);
    this.#sender = new Sender(options, this.#outbox, this.exchanges);
    this.#live = new LiveSource(options, this.#sender, this);
  }

  backlog(): Backlog | null {
    const { isBehind, cursor } = this.#live;
    const { unacknowledged } = this.#outbox;
    if (!isBehind && unacknowledged === 0) return null;
    return { cursor, subscriptions: isBehind ? this.#live.stretches() : [], unacknowledged };
  }

  /** Served from memory or the store instead of live. */
  get isBehind(): boolean {
    return this.#live.isBehind || this.#retained?.isPastNext === true;
  }

  /** Once, after CONNACK and before any SUBSCRIBE is submitted: goes on from the replicated state of the session. */
  resume(session: Session): void {
    this.#subscriptions = session.subscriptions;
    if (session.isKept) {
      this.exchanges.reporter.track(this.#live.resume(session));
      this.#addPasses(session, true);
      this.exchanges.resume(session);
    }
    if (session.memberships.length > 0) this.#ensureShared().resume(session);
    this.pump();
  }

  /** Sends as much as there is room for. The source that has waited longest goes first. */
  pump(): void {
    if (!this.#isRunning) return;
    this.#outbox.flush();
    if (!this.#isUpToDate()) return;
    if (this.#keepsOrder) this.#pumpInOrder();
    this.#relaxOrder();
    if (!this.#keepsOrder) {
      this.#shared?.pumpBefore(this.#ownTurns);
      this.#retained?.pump(NEVER);
      if (this.#retained?.isPastNext === true && this.#live.cursor < this.#nextPass)
        this.#awaitedCursor = this.#nextPass;
    }
    this.#outbox.flush();
    this.#live.pump();
    if (this.#shared !== null && !this.#keepsOrder) this.#pumpSharesAfterLive();
  }

  expired(packetId: number): void {
    const { table } = this.#outbox;
    this.exchanges.reporter.abandon(table.exchangeAt(table.find(packetId)));
  }

  /** Live messages above this position have to wait. */
  liveCeiling(): number {
    if (!this.#isUpToDate()) return NONE;
    this.#relaxOrder();
    if (this.#keepsOrder) return Math.min(this.#nextPass, this.#nextItem);
    if (this.#retained?.isPastNext === true) return this.#nextPass;
    // Retained messages do not wait for a backlog.
    return this.#live.isBehind && this.#nextPass !== NEVER ? NONE : this.#nextPass;
  }

  liveMoved(cursor: number): void {
    if (this.#awaitedCursor !== null && cursor >= this.#awaitedCursor) this.#pumpSoon();
    this.sourceMoved();
  }

  sourceMoved(): void {
    if (this.#awaitsLive && this.#isRunning && this.#isUpToDate()) this.#pumpSharesAfterLive();
  }

  /**
   * False between the commit of a kept session's SUBSCRIBE or UNSUBSCRIBE and `subscriptionsChanged`: the filters may be wrong for the newest
   * messages.
   */
  knowsSubscriptions(): boolean {
    const options = this.#options;
    return !options.session.isKept || presentSession(options)?.subscriptions === this.#subscriptions;
  }

  /** Replaces the local filters of a session that is not kept, from the present head on. Retained messages that match `wanted`, and the `past`, are sent first. */
  setFilters(
    filters: readonly SubscriptionOptions[],
    wanted: readonly SubscriptionOptions[],
    past?: WantedPast,
  ): void {
    this.#live.set(filters);
    this.#retained?.keepPastOf(filters);
    if (wanted.length > 0) this.#ensureRetained().want(wanted);
    if (past !== undefined) this.#ensureRetained().wantPast(past);
    this.pump();
  }

  /** A `subscribe` or `unsubscribe` of the session was applied. */
  subscriptionsChanged(): void {
    const session = presentSession(this.#options);
    if (session === undefined || !this.#isRunning) return;
    if (session.subscriptions !== this.#subscriptions) {
      this.#subscriptions = session.subscriptions;
      if (session.memberships.length > 0 || this.#shared !== null) this.#ensureShared().changed(session);
      this.#addPasses(session, false);
      if (session.isKept) this.#live.changed(session);
      // The state has room for a bounded number of past subscriptions, and forgets them when the cursor has passed.
      if (session.subscriptions.some(({ until }) => until !== NEVER)) this.exchanges.reporter.later();
    }
    this.pump();
  }

  /** Messages of shares were given to this session. They wait for the end of the turn: a SUBACK of the same log entry goes first. */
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

  /** The connection is over. The result goes into `close-session`, which is to be submitted after this. */
  close(): { readonly sentThrough: number } {
    if (this.#isRunning) this.exchanges.reporter.close();
    this.#isRunning = false;
    this.#live.close();
    this.#retained?.close();
    this.#outbox.close();
    return { sentThrough: this.#live.sentThrough };
  }

  /** Grows whenever the client's own subscriptions have had a turn. */
  get #ownTurns(): number {
    return this.#live.turns + (this.#retained?.turns ?? 0);
  }

  /** Heads at which the next pass and the next message of a share have their place in the canonical order. */
  get #nextPass(): number {
    return this.#retained?.nextAsOf ?? NEVER;
  }

  /** Shares have a place only while the session has no in-flight table: the state does not say in which order it gave out messages at one head. */
  get #nextItem(): number {
    return this.exchanges.hasInflightTable ? NEVER : (this.#shared?.nextAsOf ?? NEVER);
  }

  /**
   * Whether only the canonical order is safe: until every message that an earlier connection may have sent has its identifier again, and as
   * long as the session has no in-flight table.
   */
  get #keepsOrder(): boolean {
    return this.#options.session.isKept && (this.exchanges.isResuming || !this.exchanges.hasInflightTable);
  }

  /** Notes that the sources have sent everything again, and gives the session an in-flight table from then on if the group allows it. */
  #relaxOrder(): void {
    if (!this.#keepsOrder) return;
    const { exchanges } = this;
    // Shares would otherwise wait for the whole past.
    if (this.#retained?.isInOpenPast === true) exchanges.isResuming = false;
    exchanges.isResuming &&=
      this.#live.resendsThrough > this.#live.cursor ||
      this.#retained?.isResuming === true ||
      (!exchanges.hasInflightTable && this.#shared?.isResuming === true);
    if (!exchanges.isResuming) exchanges.startInflightTable();
    // The other sources may have waited for this.
    if (!this.#keepsOrder && (this.#retained ?? this.#shared) !== null) this.#pumpSoon();
  }

  #pumpSharesAfterLive(): void {
    this.#awaitsLive = this.#live.isAboutToSend || this.#retained?.isAboutToSend === true;
    if (this.#awaitsLive) return;
    this.#shared?.pumpAll(this.#ownTurns);
    this.#outbox.flush();
  }

  /** At one head the live message goes first, then those of shares, then retained ones. */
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
