/**
 * Supplies the messages that the state machine assigned to this client from shared subscriptions (MQTT 5.0,
 * 4.8.2). Each subscription's messages are sent in the order of assignment. Subscriptions are served
 * round-robin: each sends as many messages as flow control allows, and then moves to the end of the queue. A
 * subscription that could send nothing keeps its place.
 */
import { limits } from "../../../base/limits/limits.ts";
import { DEAD_PREFIX } from "../../../base/topic-names/topic-name.ts";
import { originalOf } from "../../../state-machine/dead-letters/letter-format.ts";
import { itemsBeyond, type SharedItem } from "../../../state-machine/effects.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { Session, SessionSubscription } from "../../../state-machine/sessions/session-view.ts";
import type { SubscriptionEdit } from "../../../state-machine/sessions/subscription-table.ts";
import type { Match } from "../../../topics/filter-set.ts";
import { currentSession, type DeliveryOptions, type Pump } from "./context.ts";
import type { LiveSource } from "./live-source.ts";
import type { DeliveryOffer, Sender } from "./sender.ts";
import type { SharedSubscriptionWindow, SharedSubscriptionWindows } from "./shared-subscription-windows.ts";

type Terms = Pick<Match, "retainAsPublished" | "subscriptionIds">;

/**
 * The queue of unsent messages, and related state, for one of the client's shared subscriptions. After
 * UNSUBSCRIBE, it is kept until the queue is empty.
 */
interface SharedSubscriptionState {
  readonly source: number;
  readonly window: SharedSubscriptionWindow;
  terms: Terms;
  waiting: SharedItem[];
  /**
   * Lets this shared subscription take turns with the client's non-shared subscriptions, so that neither
   * starves. It is the number of batches that the non-shared ones had sent when this one began to wait. Once
   * they have sent another batch, this one goes next.
   */
  ownTurns: number;
  /** The next messages to send by position, if they had to be read from disk. A removed one is `null`. */
  fetched: Map<number, StoredMessage | null> | null;
  /** The last message that was offered back to the shared subscription because the client may not read it. */
  unreadable: SharedItem | null;
  /** Whether the waiting messages are being returned to the shared subscription for reassignment. */
  isReturning: boolean;
}

const NO_TERMS: Terms = { retainAsPublished: false, subscriptionIds: [] };

/** Sentinel stream positions: `ANY` is above every real position, and `NONE` is below. */
const ANY = Number.POSITIVE_INFINITY;
const NONE = -1;

export class SharedSource {
  readonly #options: DeliveryOptions;
  readonly #sender: Sender;
  readonly #live: LiveSource;
  readonly #delivery: Pump;
  readonly #windows: SharedSubscriptionWindows;
  readonly #subscriptions = new Map<number, SharedSubscriptionState>();
  /** The ids of the shared subscriptions that the client has left, until their state here is discarded. */
  readonly #left = new Set<number>();
  /** The shared subscriptions that have waiting messages, in round-robin order. */
  #queue: SharedSubscriptionState[] = [];
  /** The total number of waiting messages in all of the client's shared subscriptions. */
  #count = 0;
  #isFetching = false;

  constructor(options: DeliveryOptions, sender: Sender, live: LiveSource, delivery: Pump) {
    this.#options = options;
    this.#sender = sender;
    this.#live = live;
    this.#delivery = delivery;
    this.#windows = sender.exchanges.reporter.sharedWindows;
  }

  /**
   * Says when the client's oldest unsent shared-subscription message was assigned to it, or `undefined` if
   * there is none. Time is measured in publishes: 100 means after the broker's message 100 was published, and
   * before message 101.
   */
  get nextAsOf(): number | undefined {
    return this.#oldest?.waiting[0]?.asOf;
  }

  /** Whether an earlier connection may already have sent any of the waiting messages. */
  get isResuming(): boolean {
    return this.#queue.some(({ waiting }) => waiting.some(({ again }) => again));
  }

  /**
   * Rebuilds a reconnected client's queue of shared-subscription messages, in this order:
   *
   * 1. Messages that were in flight on the previous connection, which already have packet identifiers. An
   *    ordered subscription's messages all go here, because one without an identifier must not be overtaken.
   * 2. The other messages that the replicated `session` lists as assigned to the client.
   * 3. Messages that were already queued here but are not in `session`, which omits most of those at QoS 0.
   */
  resume(session: Session): void {
    const { shared } = session;
    const isFirst = ({ source, position, keyHash }: SharedItem): boolean =>
      keyHash !== undefined ||
      this.#sender.exchanges.reporter.progressOf(source).persistedAt(position) !== undefined;
    const early = this.#queue.flatMap(({ waiting }) => waiting);
    for (const share of this.#queue) this.#keep(share, []);
    this.changed(session, null);
    for (const { source } of shared.filter(({ received }) => received)) {
      this.#windows.of(source).given();
      this.#windows.of(source).sent();
    }
    const given = shared.filter(({ received }) => !received);
    const late = itemsBeyond(early, shared);
    this.add([...given.filter(isFirst), ...given.filter((item) => !isFirst(item)), ...late], 0);
  }

  /**
   * Updates the client's shared subscriptions after SUBSCRIBE or UNSUBSCRIBE. If the client left one, that
   * subscription's unsent QoS 0 messages are dropped. Its other unsent messages are handed back to the
   * cluster for another subscriber.
   *
   * `edits` names the subscriptions that may have changed, or is `null` if any may have.
   */
  changed(session: Session, edits: readonly SubscriptionEdit[] | null): void {
    const { reporter } = this.#sender.exchanges;
    for (const { source } of edits ?? [...this.#subscriptions.values(), ...session.memberships]) {
      if (source === 0) continue;
      this.#left.add(source);
      this.#windows.activate(source);
    }
    const current = edits?.map(({ filter, share }) => session.activeSubscription(filter, share));
    for (const subscription of current ?? session.subscriptions) this.#learnTerms(subscription);
    for (const source of this.#left) {
      const share = this.#subscriptions.get(source);
      if (share !== undefined && share.waiting.length > 0) this.#leave(share);
      if (share?.waiting.length || session.membershipOf(source) !== undefined) continue;
      this.#left.delete(source);
      this.#subscriptions.delete(source);
      this.#windows.forget(source);
    }
    // Tell the cluster promptly how many shared-subscription messages this client can take. Until then, a new
    // subscriber is assigned only one.
    if (session.membershipCount > 0) reporter.soon();
  }

  add(items: readonly SharedItem[], ownTurns: number): void {
    for (const item of items) {
      if (!isTracked(item) && this.#count >= limits.sharedWaitingMax) {
        this.#options.context.metrics.dropped("slow_member", 1);
        continue;
      }
      // A message can be committed together with the SUBSCRIBE, and so arrive before this object knows the
      // subscription. Load the subscription's options from the replicated session in that case.
      if (!this.#subscriptions.has(item.source)) this.#lookUpTerms(item.source);
      const share = this.#subscriptionOf(item.source);
      if (share.waiting.length === 0) this.#enqueue(share, ownTurns);
      if (isTracked(item)) share.window.given();
      this.#windows.activate(item.source);
      share.waiting.push(item);
      this.#count += 1;
    }
  }

  /**
   * Sends the messages of those shared subscriptions that have already waited while the client's non-shared
   * subscriptions sent a batch. The two kinds thus take turns, and neither starves. `ownTurns` is the number
   * of batches that the non-shared subscriptions have sent so far.
   */
  pumpBefore(ownTurns: number): void {
    this.#takeTurns(ownTurns - 1, ownTurns, ANY);
  }

  pumpAll(ownTurns: number): void {
    this.#takeTurns(ownTurns, ownTurns, ANY);
  }

  /**
   * Retransmits the shared-subscription messages that an earlier connection saved as in flight. Sends no new
   * messages.
   */
  pumpPersisted(): void {
    this.#takeTurns(ANY, 0, NONE);
  }

  /**
   * Sends the client's shared-subscription messages strictly in the order in which the cluster assigned them.
   * It is for sessions whose in-flight messages are not replicated. After a reconnect, another node relies on
   * this order to work out what to retransmit.
   *
   * Messages wait if they were assigned after the broker's sequence number had passed `asOfMax`.
   */
  pumpAsGiven(asOfMax: number): void {
    for (let share = this.#oldest; share !== undefined; share = this.#oldest) {
      if (!this.#offerNext(share, asOfMax)) return;
      if (share.waiting.length === 0) this.#keep(share, []);
    }
  }

  /**
   * The shared subscription whose next message has been waiting longest for this client. On a tie, the
   * subscription with the lower id wins, which matches the order in which the cluster assigns messages.
   */
  get #oldest(): SharedSubscriptionState | undefined {
    const asOf = ({ waiting }: SharedSubscriptionState): number => waiting[0]?.asOf ?? ANY;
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

  /**
   * Sends the client the waiting messages of one shared subscription, `share`, and returns whether any was
   * sent. It stops after the messages that were read from disk, so that one subscription cannot monopolize
   * disk reads.
   *
   * Messages wait if they were assigned to the client after the broker's sequence number had passed
   * `asOfMax`.
   */
  #takeTurn(share: SharedSubscriptionState, asOfMax: number): boolean {
    const { fetched, waiting } = share;
    const before = waiting.length;
    while (this.#offerNext(share, asOfMax) && (fetched === null || share.fetched !== null));
    return waiting.length < before;
  }

  /**
   * Tries to send the client its next message from the shared subscription `share`. Returns true if the
   * message was sent or skipped, and false if it has to wait or there is none.
   *
   * A new delivery waits if it was assigned to the client after the broker's sequence number had passed
   * `asOfMax`. That lets the caller send older messages first.
   */
  #offerNext(share: SharedSubscriptionState, asOfMax: number): boolean {
    const { outbox, exchanges } = this.#sender;
    const item = share.waiting[0];
    if (item === undefined || share.isReturning || !outbox.isWritable) return false;
    const { source, position, qos, again } = item;
    if (qos > 0 && (outbox.capacity <= 0 || !share.window.hasRoomInFlight)) return false;
    const message = this.#message(share, item);
    if (message === undefined || this.#returnsUnreadable(share, item, message)) return false;
    const progress = qos === 0 ? null : exchanges.reporter.progressOf(source);
    const { retainAsPublished, subscriptionIds } = share.terms;
    const match = { qos, retainAsPublished, subscriptionIds };
    const order = this.#orderOf(item, asOfMax);
    if (!this.#sender.offer({ progress, position, message, match, isRetained: false, again, order }))
      return false;
    share.waiting.shift();
    if (isTracked(item)) share.window.sent();
    this.#releaseFetched(share, position);
    this.#count -= 1;
    if (qos > 0 || !isTracked(item)) return true;
    if (exchanges.reporter.progressOf(source).done(position)) exchanges.reporter.soon();
    else exchanges.reporter.later();
    return true;
  }

  /**
   * Returns the client's unsent messages to the shared subscription if it may no longer read the next one, so that
   * this waits for a worker that may. Returns false for a message that was not taken back the first time. That
   * happens at QoS 2 if an earlier connection may have received it, and the sender then makes it a dead letter.
   */
  #returnsUnreadable(
    share: SharedSubscriptionState,
    item: SharedItem,
    message: StoredMessage | null,
  ): boolean {
    const { access } = this.#options;
    if (message === null || access.permissions.mayRead(message.topic.name)) return false;
    if (!isTracked(item) || share.unreadable === item) return false;
    share.unreadable = item;
    this.#returnUnsent(share);
    return true;
  }

  /**
   * Decides when a shared-subscription message may be sent to the client. `asOf` was the broker's newest
   * sequence number when the client was assigned the message.
   *
   * - "canonical": now.
   * - "later": after older messages, because `asOf` is above the caller's limit.
   * - "noncanonical": once a persistent session has recorded the packet identifier through Raft. Any node can
   *   then retransmit with the same identifier, which QoS 2 needs to detect duplicates.
   */
  #orderOf({ asOf, qos }: SharedItem, asOfMax: number): DeliveryOffer["order"] {
    if (asOf > asOfMax) return "later";
    const isCanonical = this.#sender.exchanges.hasInflightTable ? qos < 2 : this.#live.hasPassed(asOf);
    return isCanonical ? "canonical" : "noncanonical";
  }

  /**
   * Called when the client has left a shared subscription. Asks the cluster to reassign the unsent QoS 1 and 2
   * messages to other subscribers. Messages that remain assigned to this client are still sent, such as those
   * that an earlier connection may have begun to deliver (MQTT-3.10.4-3).
   */
  #leave(share: SharedSubscriptionState): void {
    this.#keep(share, share.waiting.filter(isTracked));
    if (share.isReturning || share.waiting.every(({ again }) => again)) return;
    this.#returnUnsent(share);
  }

  #returnUnsent(share: SharedSubscriptionState): void {
    share.isReturning = true;
    this.#windows.releaseAll(share.source, () => this.#returned(share));
    this.#sender.exchanges.reporter.soon();
  }

  /**
   * Removes from the send queue the messages that are no longer assigned to this client. Called once the
   * cluster has taken them back, for example after the client unsubscribed from `share`. A client that
   * resubscribed meanwhile may have the same message queued twice, so duplicates are removed too.
   */
  #returned(share: SharedSubscriptionState): void {
    const { source, waiting } = share;
    const items = currentSession(this.#options)?.membershipOf(source)?.items() ?? [];
    const held = new Set(Array.from(items, ({ position }) => position));
    const lastOf = new Map(waiting.map((item) => [item.position, item]));
    const stays = (item: SharedItem): boolean =>
      held.has(item.position) && lastOf.get(item.position) === item;
    const remaining = waiting.filter((item) => !isTracked(item) || stays(item));
    share.isReturning = false;
    this.#keep(share, remaining);
  }

  #keep(share: SharedSubscriptionState, waiting: SharedItem[]): void {
    this.#count -= share.waiting.length - waiting.length;
    share.window.takenBack(share.waiting.filter(isTracked).length - waiting.filter(isTracked).length);
    share.waiting = waiting;
    for (const position of share.fetched?.keys() ?? []) this.#releaseFetched(share, position);
    if (waiting.length > 0) return;
    this.#queue = this.#queue.filter((it) => it !== share);
  }

  /** Keeps the messages that were read from disk. Their payloads count towards the node's buffer limit meanwhile. */
  #keepFetched(share: SharedSubscriptionState, found: ReadonlyMap<number, StoredMessage | null>): void {
    for (const { position } of share.waiting) {
      const message = found.get(position);
      if (message === undefined || share.fetched?.has(position) === true) continue;
      share.fetched = (share.fetched ?? new Map()).set(position, message);
      if (message !== null) this.#options.outlet.retain(message.payload);
    }
  }

  #releaseFetched(share: SharedSubscriptionState, position: number): void {
    const { fetched } = share;
    if (fetched === null) return;
    const message = fetched.get(position);
    if (message) this.#options.outlet.release(message.payload);
    if (fetched.delete(position) && fetched.size === 0) share.fetched = null;
  }

  #enqueue(share: SharedSubscriptionState, ownTurns: number): void {
    share.ownTurns = ownTurns;
    this.#queue.push(share);
  }

  #subscriptionOf(source: number): SharedSubscriptionState {
    let share = this.#subscriptions.get(source);
    if (share === undefined) {
      const window = this.#windows.of(source);
      share = {
        source,
        window,
        terms: NO_TERMS,
        waiting: [],
        ownTurns: 0,
        fetched: null,
        unreadable: null,
        isReturning: false,
      };
      this.#subscriptions.set(source, share);
    }
    return share;
  }

  #learnTerms(subscription: SessionSubscription | undefined): void {
    if (subscription === undefined || subscription.source === 0) return;
    const { source, retainAsPublished, subscriptionId } = subscription;
    const subscriptionIds = subscriptionId === 0 ? [] : [subscriptionId];
    this.#subscriptionOf(source).terms = { retainAsPublished, subscriptionIds };
    this.#left.delete(source);
    this.#windows.activate(source);
  }

  #lookUpTerms(source: number): void {
    const group = this.#options.context.broker.state.shares.byNumber.get(source);
    this.#left.add(source);
    if (group !== undefined)
      this.#learnTerms(currentSession(this.#options)?.activeSubscription(group.filter, group.share));
  }

  /**
   * Loads a message that the shared subscription `share` is to send to this client. Returns `null` if the
   * message was deleted. Returns `undefined` if the caller must wait for a disk read, after which sending
   * resumes automatically.
   */
  #message(
    share: SharedSubscriptionState,
    { topicId, position }: SharedItem,
  ): StoredMessage | null | undefined {
    const { messages, state } = this.#options.context.broker;
    let message = share.fetched?.get(position);
    if (message === undefined && !this.#isFetching) message = messages.recentAt(topicId, position);
    if (message === undefined) this.#fetch(share);
    if (!message?.topic.name.startsWith(DEAD_PREFIX)) return message;
    // A shared subscription gets its own dead letters only through a redrive, which delivers the original.
    const isRedriven = message.topic.name === state.shares.byNumber.get(share.source)?.deadTopic;
    return isRedriven ? originalOf(message, state.calendar).message : message;
  }

  #fetch(share: SharedSubscriptionState): void {
    if (this.#isFetching) return;
    this.#isFetching = true;
    // Drop what an earlier read has left, so that a subscription never keeps more than one page.
    for (const position of share.fetched?.keys() ?? []) this.#releaseFetched(share, position);
    void this.#options.context.broker.messages.firstOf(share.waiting.slice(0, limits.sharedAssignedMax)).then(
      (found) => {
        this.#isFetching = false;
        this.#keepFetched(share, found);
        this.#delivery.pump();
      },
      (error) => this.#options.onFailed(error),
    );
  }
}

/** Returns whether the replicated state lists the message as assigned, until this node reports it as finished. */
function isTracked({ qos, messageQos }: SharedItem): boolean {
  return qos > 0 || messageQos !== undefined;
}
