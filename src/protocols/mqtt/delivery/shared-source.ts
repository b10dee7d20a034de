/**
 * Messages of shares that the state machine gave to this client (MQTT 5.0, 4.8.2). Each share keeps the order in which it gave them. In its
 * turn a share sends as many as there is room for, and then goes to the end of the queue; one that could send nothing keeps its place.
 */
import { limits } from "../../../base/limits/limits.js";
import { itemsBeyond, type SharedItem, type StoredMessage } from "../../../state-machine/effects.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import type { Match } from "../../../topics/filter-set.js";
import { type DeliveryOptions, type Pump, presentSession } from "./context.js";
import type { LiveSource } from "./live-source.js";
import type { Offer, Sender } from "./sender.js";
import type { ShareWindow, ShareWindows } from "./share-windows.js";

type Terms = Pick<Match, "retainAsPublished" | "subscriptionIds">;

/** One share of the client. It outlives UNSUBSCRIBE while messages wait. */
interface Share {
  readonly source: number;
  readonly window: ShareWindow;
  terms: Terms;
  waiting: SharedItem[];
  /** How many turns the client's own subscriptions had had when the share went to the end of the queue. */
  ownTurns: number;
  /** Its next message, if that had to be read from the disk. */
  fetched: { readonly position: number; readonly message: StoredMessage | null } | null;
  /** The share is taking back the messages that wait. */
  isReturning: boolean;
}

const NO_TERMS: Terms = { retainAsPublished: false, subscriptionIds: [] };

/** Heads above and below all others. */
const ANY = Number.POSITIVE_INFINITY;
const NONE = -1;

export class SharedSource {
  readonly #options: DeliveryOptions;
  readonly #sender: Sender;
  readonly #live: LiveSource;
  readonly #delivery: Pump;
  readonly #windows: ShareWindows;
  readonly #shares = new Map<number, Share>();
  /** The shares with waiting messages, in the order of their turns. */
  #queue: Share[] = [];
  /** Waiting messages of all shares. */
  #count = 0;
  #isFetching = false;

  constructor(options: DeliveryOptions, sender: Sender, live: LiveSource, delivery: Pump) {
    this.#options = options;
    this.#sender = sender;
    this.#live = live;
    this.#delivery = delivery;
    this.#windows = sender.exchanges.reporter.shares;
  }

  /** The head at which the oldest waiting message was given. */
  get nextAsOf(): number | undefined {
    return this.#oldest?.waiting[0]?.asOf;
  }

  /** A message waits that an earlier connection may have sent. */
  get isResuming(): boolean {
    return this.#queue.some(({ waiting }) => waiting.some(({ again }) => again));
  }

  /** Messages of the in-flight table go first, since they have their identifiers. Items from an earlier `add` are kept if the state lacks them (QoS 0). */
  resume(session: Session): void {
    const { shared } = session;
    const isPersisted = ({ source, position }: SharedItem): boolean =>
      this.#sender.exchanges.reporter.progressOf(source).persistedAt(position) !== undefined;
    const early = this.#queue.flatMap(({ waiting }) => waiting);
    for (const share of this.#queue) this.#keep(share, []);
    this.changed(session);
    for (const { source, received } of shared) if (received) this.#windows.of(source).given();
    const given = shared.filter(({ received }) => !received);
    const late = itemsBeyond(early, shared);
    this.add([...given.filter(isPersisted), ...given.filter((item) => !isPersisted(item)), ...late], 0);
  }

  /** After UNSUBSCRIBE messages of QoS 0 are dropped, and the share is asked to take back the others. */
  changed(session: Session): void {
    const { reporter } = this.#sender.exchanges;
    this.#learnTerms(session);
    const sources = new Set(session.subscriptions.map(({ source }) => source));
    for (const share of this.#queue) if (!sources.has(share.source)) this.#leave(share);
    for (const { source } of [...this.#queue, ...session.memberships]) sources.add(source);
    for (const source of this.#shares.keys()) if (!sources.has(source)) this.#shares.delete(source);
    this.#windows.keepOnly(sources);
    // A new member gets one message until its window is reported.
    if (this.#windows.areInForce && session.memberships.length > 0) reporter.soon();
  }

  add(items: readonly SharedItem[], ownTurns: number): void {
    for (const item of items) {
      if (item.qos === 0 && this.#count >= limits.sharedWaitingMax) {
        this.#options.context.metrics.dropped("slow_member", 1);
        continue;
      }
      // The SUBSCRIBE may be in the same log entry.
      if (!this.#shares.has(item.source)) this.#learnTerms(presentSession(this.#options));
      const share = this.#shareOf(item.source);
      if (share.waiting.length === 0) this.#enqueue(share, ownTurns);
      if (item.qos > 0) share.window.given();
      share.waiting.push(item);
      this.#count += 1;
    }
  }

  /** Gives a turn to the shares that have waited since before the last turn of the client's own subscriptions. */
  pumpBefore(ownTurns: number): void {
    this.#takeTurns(ownTurns - 1, ownTurns, ANY);
  }

  pumpAll(ownTurns: number): void {
    this.#takeTurns(ownTurns, ownTurns, ANY);
  }

  /** Sends only messages of the in-flight table. */
  pumpPersisted(): void {
    this.#takeTurns(ANY, 0, NONE);
  }

  /** For a session without an in-flight table: offers the messages of all shares by the head at which they were given, up to `asOfMax`. */
  pumpAsGiven(asOfMax: number): void {
    for (let share = this.#oldest; share !== undefined; share = this.#oldest) {
      if (!this.#offerNext(share, asOfMax)) return;
      if (share.waiting.length === 0) this.#keep(share, []);
    }
  }

  /** At one head the machine serves shares in the order of their numbers. */
  get #oldest(): Share | undefined {
    const asOf = ({ waiting }: Share): number => waiting[0]?.asOf ?? ANY;
    let oldest = this.#queue[0];
    for (const share of this.#queue)
      if (oldest !== undefined && (asOf(share) - asOf(oldest) || share.source - oldest.source) < 0)
        oldest = share;
    return oldest;
  }

  #takeTurns(ownTurnsMax: number, ownTurns: number, asOfMax: number): void {
    const queue = this.#queue;
    let at = 0;
    for (let share = queue[at]; share !== undefined; share = queue[at]) {
      if (share.ownTurns <= ownTurnsMax && this.#takeTurn(share, asOfMax)) {
        queue.splice(at, 1);
        if (share.waiting.length > 0) this.#enqueue(share, ownTurns);
      } else at += 1;
    }
  }

  /** Returns whether the share sent anything. A message from the disk ends the turn, or one share would take every read. */
  #takeTurn(share: Share, asOfMax: number): boolean {
    const { fetched, waiting } = share;
    const before = waiting.length;
    while (this.#offerNext(share, asOfMax) && fetched === null);
    return waiting.length < before;
  }

  /** False when there is no message or it has to wait. A message assigned above the head `asOfMax` is sent only if it is in the in-flight table. */
  #offerNext(share: Share, asOfMax: number): boolean {
    const { outbox, exchanges } = this.#sender;
    const item = share.waiting[0];
    if (item === undefined || share.isReturning || !outbox.isWritable) return false;
    const { source, position, qos, again } = item;
    if (qos > 0 && outbox.room <= 0) return false;
    const message = this.#message(share, item);
    if (message === undefined) return false;
    const progress = qos === 0 ? null : exchanges.reporter.progressOf(source);
    const { retainAsPublished, subscriptionIds } = share.terms;
    const match = { qos, retainAsPublished, subscriptionIds };
    const order = this.#orderOf(item, asOfMax);
    if (!this.#sender.offer({ progress, position, message, match, isRetained: false, again, order }))
      return false;
    share.waiting.shift();
    this.#setFetched(share, null);
    this.#count -= 1;
    return true;
  }

  /** With an in-flight table, shares have no place in the canonical order. That matters at QoS 2, where the client remembers identifiers. */
  #orderOf({ asOf, qos }: SharedItem, asOfMax: number): Offer["order"] {
    if (asOf > asOfMax) return "later";
    const isCanonical = this.#sender.exchanges.hasInflightTable ? qos < 2 : this.#live.hasPassed(asOf);
    return isCanonical ? "canonical" : "noncanonical";
  }

  /** A message that an earlier connection may have sent is still delivered (MQTT-3.10.4-3), and so is any that the share does not take. */
  #leave(share: Share): void {
    this.#keep(
      share,
      share.waiting.filter(({ qos }) => qos > 0),
    );
    if (!this.#windows.areInForce || share.isReturning || share.waiting.every(({ again }) => again)) return;
    share.isReturning = true;
    this.#windows.giveBack(share.source, () => this.#returned(share));
    this.#sender.exchanges.reporter.soon();
  }

  /** Keeps the messages that the state still has for the client. One that subscribed again meanwhile may have been given a message twice. */
  #returned(share: Share): void {
    const { source, waiting } = share;
    const shared = presentSession(this.#options)?.shared ?? [];
    const held = new Set(shared.filter((item) => item.source === source).map(({ position }) => position));
    const lastOf = new Map(waiting.map((item) => [item.position, item]));
    const stays = (item: SharedItem): boolean =>
      held.has(item.position) && lastOf.get(item.position) === item;
    const kept = waiting.filter((item) => item.qos === 0 || stays(item));
    share.isReturning = false;
    this.#keep(share, kept);
  }

  #keep(share: Share, waiting: SharedItem[]): void {
    this.#count -= share.waiting.length - waiting.length;
    share.window.takenBack(countAboveQos0(share.waiting) - countAboveQos0(waiting));
    share.waiting = waiting;
    if (waiting.length > 0) return;
    this.#setFetched(share, null);
    this.#queue = this.#queue.filter((it) => it !== share);
  }

  /** A message that was read from the disk counts in the buffer budget while it waits. */
  #setFetched(share: Share, fetched: Share["fetched"]): void {
    const { outlet } = this.#options;
    if (share.fetched?.message) outlet.release(share.fetched.message.payload);
    share.fetched = fetched;
    if (fetched?.message) outlet.retain(fetched.message.payload);
  }

  #enqueue(share: Share, ownTurns: number): void {
    share.ownTurns = ownTurns;
    this.#queue.push(share);
  }

  #shareOf(source: number): Share {
    let share = this.#shares.get(source);
    if (share === undefined) {
      const window = this.#windows.of(source);
      share = {
        source,
        window,
        terms: NO_TERMS,
        waiting: [],
        ownTurns: 0,
        fetched: null,
        isReturning: false,
      };
      this.#shares.set(source, share);
    }
    return share;
  }

  #learnTerms(session: Session | undefined): void {
    for (const { share, source, retainAsPublished, subscriptionId } of session?.subscriptions ?? []) {
      if (share === "") continue;
      const subscriptionIds = subscriptionId === 0 ? [] : [subscriptionId];
      this.#shareOf(source).terms = { retainAsPublished, subscriptionIds };
    }
  }

  /** `null` when the message is gone, `undefined` while it or another is being read. */
  #message(share: Share, { topicId, position }: SharedItem): StoredMessage | null | undefined {
    if (share.fetched?.position === position) return share.fetched.message;
    if (this.#isFetching) return undefined;
    const found = this.#options.context.broker.messages.at(topicId, position);
    if (!(found instanceof Promise)) return found;
    this.#isFetching = true;
    void found.then((message) => {
      this.#isFetching = false;
      if (share.waiting[0]?.position === position) this.#setFetched(share, { position, message });
      this.#delivery.pump();
    }, this.#options.onFailed);
    return undefined;
  }
}

function countAboveQos0(items: readonly SharedItem[]): number {
  return items.filter(({ qos }) => qos > 0).length;
}
