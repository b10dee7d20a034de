/**
 * Sends the retained messages for a client's new subscriptions, oldest first (MQTT-3.3.1-9). The work for one
 * SUBSCRIBE is called a "pass". Each message is looked up just before it is sent. A slow client therefore
 * keeps no payloads in memory, and never gets a deleted or replaced message.
 *
 * A SUBSCRIBE may also ask for past messages. These are merged with the retained ones in publish order,
 * without duplicates. For a persistent session, each such delivery is recorded in the cluster before it is
 * sent. The client may reconnect to a node that stores more or fewer past messages, and only that record
 * tells the node what to retransmit.
 */

import { append, dropFirst, EMPTY } from "../../../../common/lists.ts";
import { firstIndex } from "../../../../common/search.ts";
import { JangadaError, NO_MEMORY_FOR_CLIENTS } from "../../../base/errors.ts";
import { limits, passBytesOf } from "../../../base/limits/limits.ts";
import { isWildcard } from "../../../base/topic-names/topic-name.ts";
import type { SubscriptionOptions } from "../../../state-machine/command.ts";
import { clientNumberOf } from "../../../state-machine/effects.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { passOf } from "../../../state-machine/sessions/delivery-progress.ts";
import type { RetainedPass } from "../../../state-machine/sessions/session-view.ts";
import { type Filter, FilterSet, type Match } from "../../../topics/filter-set.ts";
import { currentSession, type DeliveryOptions, type Pump } from "./context.ts";
import type { LiveSource } from "./live-source.ts";
import { PassPlan } from "./pass-plan.ts";
import { SourceProgress } from "./progress.ts";
import { deliveryQosOf } from "./publish-packet.ts";
import { ReplayReader } from "./replay-reader.ts";
import type { DeliveryOffer, Sender } from "./sender.ts";
import { stamped } from "./stamp.ts";
import { NO_FILTERS } from "./subscription-ranges.ts";

/**
 * The history that one SUBSCRIBE requested: the stored messages above the position `after` that match
 * `subscriptions`.
 */
export interface RequestedHistory {
  readonly after: number;
  readonly subscriptions: readonly SubscriptionOptions[];
}

/**
 * The callbacks with which the sender of a client's retained messages tells `MqttDelivery` that more messages
 * may be ready to send.
 */
export interface RetainedOwner extends Pump {
  sourceMoved(): void;
  isSubscribedTo(topic: string): boolean;
}

interface Pass {
  /** The stream position of the newest published message at the moment when the client subscribed. */
  readonly asOf: number;
  /** The filters of the subscriptions that requested retained messages. */
  filters: FilterSet;
  history: (RequestedHistory & { readonly filters: FilterSet }) | null;
  /** The delivery progress to record in the replicated state, or `null` if the session is not persistent. */
  readonly progress: SourceProgress | null;
  /** The list of retained messages to send, or `null` until sending starts. */
  plan: PassPlan | null;
  /** The index of the next message to send in `plan`, the list of retained messages for this SUBSCRIBE. */
  next: number;
  cursor: number;
}

/**
 * How many retained messages are sent to a client in a row before the node considers yielding to other work.
 * The value is the most messages that a client can have in flight, so even a busy node fills that allowance
 * without a break.
 */
const STEPS_MIN = limits.inflightMax;

/**
 * How many SUBSCRIBE requests of a non-persistent session may queue for their retained messages. Beyond that,
 * a new request's filters are merged with those of the last queued one.
 */
const PASSES_MAX = 64;
/**
 * A node that is out of memory disconnects a non-persistent session that keeps subscribing while its earlier
 * SUBSCRIBE requests still await their retained messages. The client is spared if those queued requests take
 * at most this many bytes.
 */
const FEW_PASS_BYTES = 64 * 1024;

export class RetainedSource {
  /**
   * Counts the retained and past messages that were sent or skipped for this client. For fairness, these
   * alternate with shared-subscription messages: a waiting shared subscription goes next once this count has
   * risen.
   */
  turns = 0;
  readonly #options: DeliveryOptions;
  readonly #sender: Sender;
  readonly #live: LiveSource;
  readonly #delivery: RetainedOwner;
  /**
   * The number that identifies this client as the publisher of a retained message, for the No Local option.
   */
  readonly #clientNumber: number;
  /** One entry for each SUBSCRIBE whose retained or past messages are not all sent yet, oldest first. */
  #passes: readonly Pass[] = EMPTY;
  #passBytes = 0;
  /** The number of entries in `#passes` that asked for past messages. */
  #replays = 0;
  #isClosed = false;
  #newestSource = 0;
  /** Whether sending is scheduled to continue in a later event loop turn. */
  #isScheduled = false;
  /**
   * Releases the memory reserved for the list of retained messages that is being sent. Only one such list
   * exists at a time.
   */
  #release: (() => void) | null = null;
  /** The reader of the history replay in progress, if any. */
  #reader: ReplayReader | null = null;

  constructor(options: DeliveryOptions, sender: Sender, live: LiveSource, delivery: RetainedOwner) {
    this.#options = options;
    this.#sender = sender;
    this.#live = live;
    this.#delivery = delivery;
    this.#clientNumber = clientNumberOf(options.clientId);
  }

  /**
   * When the client made the SUBSCRIBE whose retained messages are to be sent next, given as the stream
   * position of the newest message at that time. It is `undefined` if no SUBSCRIBE is waiting.
   */
  get nextAsOf(): number | undefined {
    return this.#passes[0]?.asOf;
  }

  /**
   * Whether the next SUBSCRIBE to be served asked for past messages. If so, the backlog of the client's
   * existing subscriptions must be sent first. Otherwise, an old message from that backlog could arrive after
   * newer ones that the SUBSCRIBE asked for.
   */
  get isHistoryNext(): boolean {
    return (this.#passes[0]?.history ?? null) !== null;
  }

  /**
   * Whether a persistent session is in the middle of receiving the past messages that it asked for in a
   * SUBSCRIBE. This lasts until the cluster has committed that all were sent. While it is true, no node can
   * have sent the client an ordinary message published after that SUBSCRIBE.
   */
  get isInUncommittedReplay(): boolean {
    const pass = this.#passes[0];
    if (pass === undefined || pass.history === null || pass.progress === null) return false;
    return pass.progress.committed < pass.asOf && this.#live.cursor >= pass.asOf;
  }

  /**
   * Whether past messages that the client asked for are being loaded from memory or disk. The `sourceMoved`
   * callback is called when some have been loaded.
   */
  get isAboutToSend(): boolean {
    return this.#reader?.isBlocked === false;
  }

  /** Whether an earlier connection may already have sent any of the pending retained messages. */
  get isResuming(): boolean {
    return this.#passes.some(({ progress }) => progress !== null && progress.resendsThrough > 0);
  }

  /** Queues the delivery of the retained messages that match `wanted`, for a non-persistent session. */
  requestRetained(wanted: readonly Filter[]): void {
    if (this.#passBytes > FEW_PASS_BYTES && !this.#options.context.broker.memory.takesClients) {
      this.#options.onFailed(new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS));
      return;
    }
    const newest =
      this.#passes.length >= PASSES_MAX ? this.#passes.findLastIndex(({ history }) => history === null) : 0;
    const joined = newest > 0 ? this.#passes[newest] : undefined;
    if (joined !== undefined) this.#passes = this.#passes.toSpliced(newest, 1);
    const changes = new Map(wanted.map((it) => [it.filter, it]));
    const filters = (joined?.filters ?? NO_FILTERS).with(changes, this.#clientNumber);
    const asOf = this.#options.context.broker.head;
    const pass: Pass = { asOf, filters, history: null, progress: null, plan: null, next: 0, cursor: 0 };
    this.#passes = append(this.#passes, pass);
    this.#count(
      passBytesOf(filters.footprint) - (joined === undefined ? 0 : passBytesOf(joined.filters.footprint)),
    );
  }

  /**
   * Queues the past messages that a non-persistent session asked for in a SUBSCRIBE. The queue needs no limit
   * of its own: only a new subscription can ask for them, and subscriptions are limited.
   */
  requestHistory(history: RequestedHistory): void {
    const asOf = this.#options.context.broker.head;
    const pass: Pass = { asOf, ...this.#partsOf(history), progress: null, plan: null, next: 0, cursor: 0 };
    this.#passes = append(this.#passes, pass);
    this.#countPass(pass, 1);
  }

  /**
   * Cancels the history replay of every filter that is not in `names`, after a non-persistent session has
   * unsubscribed.
   */
  keepHistoryOf(names: ReadonlyMap<string, unknown>): void {
    if (this.#replays === 0) return;
    this.#passes = this.#passes.filter((pass, index) => {
      this.#limitHistory(
        pass,
        pass.history?.subscriptions.filter(({ filter }) => names.has(filter)),
      );
      // Drop a queued request for past messages if the client has unsubscribed from all its topic filters.
      // The exception is the request at the front of the queue, because work on it may already be scheduled.
      // It is removed later, when `pump` finds that it has nothing to send.
      const stays = index === 0 || pass.history?.subscriptions.length !== 0;
      if (!stays) this.#countPass(pass, -1);
      return stays;
    });
  }

  /**
   * Queues the retained messages that a persistent session still has to receive. `passes` has one entry for
   * each unfinished SUBSCRIBE. Set `isResumed` after a reconnect, when the previous connection may already
   * have sent some of the messages.
   */
  add(passes: readonly RetainedPass[], isResumed: boolean): void {
    for (const pass of this.#replays === 0 ? EMPTY : this.#passes) {
      const state = pass.history === null ? undefined : passOf(passes, pass.progress?.source ?? 0);
      if (state !== undefined) this.#limitHistory(pass, state.subscriptions);
    }
    for (const state of passes.slice(firstIndex(passes, ({ source }) => source > this.#newestSource))) {
      const { source, asOf, subscriptions, through, historyAfter } = state;
      this.#newestSource = source;
      const resendsThrough = isResumed && historyAfter === undefined ? asOf : 0;
      const ordered = {
        state,
        reader: { progressCursor: (): number => pass.cursor },
        end: asOf,
        resendsThrough,
        quietThrough: resendsThrough,
        offlineAbove: asOf,
      };
      const progress = new SourceProgress(source, ordered);
      // A new pass is tracked only once it begins, because each report looks at every tracked pass.
      if (isResumed) this.#sender.exchanges.reporter.track(progress);
      const parts =
        historyAfter === undefined
          ? { filters: new FilterSet(subscriptions, this.#clientNumber), history: null }
          : this.#partsOf({ after: historyAfter, subscriptions });
      const pass: Pass = { asOf, ...parts, progress, plan: null, next: 0, cursor: through };
      this.#passes = append(this.#passes, pass);
      this.#countPass(pass, 1);
    }
  }

  /**
   * Sends the client its pending retained messages, until one has to wait.
   *
   * `asOfMax` is a stream position that keeps them from overtaking older messages. If it is 100, a SUBSCRIBE
   * made after message 101 was published is not served yet. Messages that the cluster has saved as
   * unacknowledged are retransmitted regardless.
   */
  pump(asOfMax: number): void {
    const { scheduler } = this.#options.context.clock;
    for (let steps = 0; !this.#isScheduled && this.#sender.outbox.isWritable; steps += 1) {
      const pass = this.#passes[0];
      if (pass === undefined || (pass.history !== null && this.#live.cursor < pass.asOf)) return;
      if (steps > STEPS_MIN && scheduler.isDue()) this.#continueLater();
      else if (pass.plan === null) this.#makePlan(pass);
      else if (!this.#step(pass, pass.plan, asOfMax)) return;
    }
  }

  /**
   * Cleans up when the client's connection closes. Releases the memory reserved for retained messages that
   * were not sent yet. If a SUBSCRIBE also asked for the history of its topics, stops reading that history
   * from the store.
   */
  close(): void {
    this.#releasePlan();
    this.#count(-this.#passBytes);
    this.#isClosed = true;
  }

  #countPass(pass: Pass, sign: 1 | -1): void {
    if (pass.history !== null) this.#replays += sign;
    this.#count(sign * bytesOf(pass));
  }

  #count(bytes: number): void {
    if (this.#isClosed) return;
    const { usage } = this.#options.context;
    this.#passBytes += bytes;
    if (usage !== undefined) usage.passBytes += bytes;
  }

  #releasePlan(): void {
    this.#release?.();
    this.#release = null;
    this.#reader?.close();
    this.#reader = null;
  }

  #partsOf({ after, subscriptions }: RequestedHistory): Pick<Pass, "filters" | "history"> {
    const withRetained = subscriptions.filter(({ retainHandling }) => retainHandling !== 2);
    return {
      filters: new FilterSet(withRetained, this.#clientNumber),
      history: { after, subscriptions, filters: new FilterSet(subscriptions, this.#options.session.number) },
    };
  }

  /**
   * Narrows a replay of past messages to `subscriptions`, after the client has unsubscribed from the others.
   * The replay continues where it was.
   */
  #limitHistory(pass: Pass, subscriptions: readonly SubscriptionOptions[] = []): void {
    if (pass.history === null || subscriptions.length === pass.history.subscriptions.length) return;
    if (pass.plan !== null) this.#releasePlan();
    this.#count(-bytesOf(pass));
    Object.assign(pass, this.#partsOf({ after: pass.history.after, subscriptions }), { plan: null, next: 0 });
    this.#count(bytesOf(pass));
  }

  /**
   * Takes one step in serving the SUBSCRIBE request `pass`, whose retained messages are listed in `plan`. It
   * sends the next retained message, or continues reading older messages if the client asked for history.
   * When nothing is left, it removes the request from the queue. Returns false if sending has to wait.
   */
  #step(pass: Pass, plan: PassPlan, asOfMax: number): boolean {
    if (pass.history !== null && this.#isStoredNext(pass, plan)) {
      this.#reader ??= this.#readerOf(pass, plan, pass.history.filters);
      this.#reader.resume();
      return false;
    }
    if (pass.next < plan.size) return this.#offerNext(pass, plan, asOfMax);
    this.#finish(pass);
    return true;
  }

  /**
   * Returns the stream position up to which a SUBSCRIBE has been sent the past messages that it asked for.
   * They end at `asOf`, the newest position when the client subscribed. A SUBSCRIBE that asked for none is
   * already complete, so the result is then `asOf`.
   */
  #storedThrough({ history, cursor, asOf }: Pass): number {
    if (history === null || history.subscriptions.length === 0) return asOf;
    return this.#reader?.cursor ?? Math.max(history.after, cursor);
  }

  #isStoredNext(pass: Pass, plan: PassPlan): boolean {
    return this.#storedThrough(pass) < (pass.next < plan.size ? plan.positionAt(pass.next) : pass.asOf);
  }

  #readerOf(pass: Pass, plan: PassPlan, filters: FilterSet): ReplayReader {
    const after = this.#storedThrough(pass);
    return new ReplayReader(this.#options, this.#sender.outbox, {
      filters,
      after,
      through: pass.asOf,
      isBegun: Math.max(after, pass.progress?.committed ?? 0) !== pass.history?.after,
      offer: (message) => this.#offerStored(pass, plan, message, filters),
      moved: () => {
        if (!this.#isScheduled && !this.#isStoredNext(pass, plan)) this.#continueLater();
        this.#delivery.sourceMoved();
      },
    });
  }

  #offerStored(pass: Pass, plan: PassPlan, message: StoredMessage, filters: FilterSet): boolean {
    const { position, topic, sessionNumber } = message;
    const planned = pass.next < plan.size ? plan.positionAt(pass.next) : Number.POSITIVE_INFINITY;
    // Messages go out oldest first, and the next retained message (`planned`) is older than this past
    // message. Wait until `pump` has sent the retained one.
    if (planned < position) return false;
    // Record that sending has passed all earlier positions, even if this message has to wait. That lets the
    // connection give up retransmitting earlier messages that have been deleted. Doing so frees their packet
    // identifiers, and this message may be waiting for one.
    pass.cursor = position - 1;
    const isRetained = planned === position;
    const match = filters.knownMatchOf(topic.name, sessionNumber);
    if (match !== null && !this.#offerHistory(pass, message, match, isRetained)) return false;
    this.#advance(pass, position, isRetained);
    return true;
  }

  #offerHistory({ progress }: Pass, stored: StoredMessage, match: Match, isRetained: boolean): boolean {
    const { position } = stored;
    const message = stamped(this.#options, this.#sender.outbox.encoder, stored, match);
    return this.#sender.offer({
      progress,
      position,
      message,
      match,
      isRetained,
      again: false,
      order: "noncanonical",
    });
  }

  #advance(pass: Pass, position: number, isPlanned: boolean): void {
    pass.cursor = position;
    if (isPlanned) pass.next += 1;
    this.turns += 1;
  }

  #offerNext(pass: Pass, plan: PassPlan, asOfMax: number): boolean {
    const { progress, asOf } = pass;
    const position = plan.positionAt(pass.next);
    const { message, match } = this.#next(pass, plan);
    const again = position <= (progress?.resendsThrough ?? 0);
    const ownOrder = this.#live.hasPassed(asOf) ? "canonical" : "noncanonical";
    const order = asOf > asOfMax ? "later" : ownOrder;
    const isTaken =
      pass.history === null || message === null
        ? this.#sender.offer({ progress, position, message, match, isRetained: true, again, order })
        : this.#offerHistory(pass, message, match, true);
    if (isTaken) this.#advance(pass, position, true);
    return isTaken;
  }

  #next({ next, filters }: Pass, plan: PassPlan): Pick<DeliveryOffer, "message" | "match"> {
    const topic = plan.topicAt(next);
    const message = topic === null ? undefined : this.#lookUp(topic);
    // Skip a retained message that was deleted or replaced since the SUBSCRIBE. A replacement reaches the
    // client as a normal publish.
    //
    // Tell the caller if the skipped message had QoS 2. The client may have received it before a reconnect,
    // and then still needs a PUBREL.
    if (message?.position !== plan.positionAt(next)) return nothingAt(plan.wasQos2(next) ? 2 : 0);
    const match = filters.knownMatchOf(message.topic.name, message.sessionNumber);
    if (match === null) return nothingAt(0);
    return this.#delivery.isSubscribedTo(message.topic.name)
      ? { message, match }
      : nothingAt(deliveryQosOf(message, match));
  }

  #finish(pass: Pass): void {
    this.#releasePlan();
    this.#countPass(pass, -1);
    pass.cursor = pass.asOf;
    this.#passes = dropFirst(this.#passes);
    if (pass.progress === null) return;
    const { exchanges } = this.#sender;
    // If the SUBSCRIBE asked for past messages, commit that they were all sent before sending anything newer.
    // Otherwise, the client could reconnect to a node that stores more past messages, and be sent those too.
    // They could get packet identifiers that the newer messages are still using.
    if (pass.history !== null && pass.progress.committed < pass.asOf) exchanges.persist(pass.progress);
    else exchanges.reporter.later();
  }

  /**
   * Builds the list of retained messages to send. This runs immediately, or in a later event loop turn if
   * many clients are subscribing.
   */
  #makePlan(pass: Pass): void {
    this.#isScheduled = true;
    let isAtOnce = true;
    const make = (): void => {
      this.#isScheduled = false;
      if (!this.#sender.outbox.isOpen) return;
      const plan = this.#planOf(pass);
      this.#release = this.#options.context.broker.memory.reserveList(plan.size);
      if (this.#release === null) {
        // There is no memory for the list of retained messages, so close the connection. Pretend that work is
        // scheduled, which stops `pump` from building the list again before the connection has closed.
        this.#isScheduled = true;
        this.#options.onFailed(new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS));
        return;
      }
      pass.plan = plan;
      if (pass.progress !== null) this.#sender.exchanges.reporter.track(pass.progress);
      if (!isAtOnce) this.#delivery.pump();
    };
    const { scheduler } = this.#options.context.clock;
    // If the SUBSCRIBE had many filters, look up its retained messages in a later event loop turn. Handling
    // the packet has already taken a long time.
    if (pass.filters.size > STEPS_MIN) scheduler.later(make, this.#options.access.identity);
    else scheduler.run(make, this.#options.access.identity);
    isAtOnce = false;
  }

  /**
   * Returns the retained messages that are still to be sent for one SUBSCRIBE, oldest first. Exact filters
   * are looked up directly. All retained messages are searched only if a filter has a wildcard.
   */
  #planOf({ progress, filters, asOf, cursor }: Pass): PassPlan {
    const names = filters.filters.map(({ filter }) => filter);
    const messages = names.some(isWildcard)
      ? this.#options.context.broker.messages.retained(filters, true)
      : names.flatMap((name) => this.#lookUp(name) ?? []);
    const isAhead = (position: number): boolean => position > cursor && position <= asOf;
    const inOrder = messages
      .filter(({ position }) => isAhead(position))
      .sort((a, b) => a.position - b.position);
    const state = passOf(currentSession(this.#options)?.passes ?? EMPTY, progress?.source ?? 0);
    return new PassPlan(filters, inOrder, state?.gone.filter(isAhead) ?? []);
  }

  /** Returns the retained message of `topic`, even if it has expired. */
  #lookUp(topic: string): StoredMessage | undefined {
    return this.#options.context.broker.messages.retained(topic, true)[0];
  }

  #continueLater(): void {
    this.#isScheduled = true;
    this.#options.context.clock.scheduler.later(() => {
      this.#isScheduled = false;
      this.#delivery.pump();
    }, this.#options.access.identity);
  }
}

function bytesOf({ filters, history }: Pass): number {
  return passBytesOf(filters.footprint) + (history === null ? 0 : passBytesOf(history.filters.footprint));
}

function nothingAt(qos: Match["qos"]): Pick<DeliveryOffer, "message" | "match"> {
  return { message: null, match: { qos, retainAsPublished: false, subscriptionIds: [] } };
}
