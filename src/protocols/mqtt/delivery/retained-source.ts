/**
 * The retained messages that a client asked for (MQTT-3.3.1-9): one pass for each SUBSCRIBE, oldest message first. A pass looks each message up
 * just before it goes, so a slow client holds no payloads, and a message that was deleted or replaced does not come back.
 *
 * A pass may have a past. It then merges the stored messages into the retained ones by position, so a message that is both goes once. Nodes
 * differ in the old messages that they store, so no delivery of such a pass is canonical: a kept session's state knows of each before it is sent.
 */

import { firstIndex } from "../../../../common/search.js";
import { JangadaError, NO_MEMORY_FOR_CLIENTS } from "../../../base/errors.js";
import { limits, passBytesOf } from "../../../base/limits/limits.js";
import { isWildcard } from "../../../base/topic-names/topic-name.js";
import type { SubscriptionOptions } from "../../../state-machine/command.js";
import { clientNumberOf, type StoredMessage } from "../../../state-machine/effects.js";
import type { RetainedPass } from "../../../state-machine/sessions/session-view.js";
import { type Filter, FilterSet, type Match } from "../../../topics/filter-set.js";
import { type DeliveryOptions, type Pump, presentSession } from "./context.js";
import type { LiveSource } from "./live-source.js";
import { PassPlan } from "./pass-plan.js";
import { PastReader } from "./past-reader.js";
import { Progress } from "./progress.js";
import { qosOf } from "./publish-packet.js";
import type { Offer, Sender } from "./sender.js";
import { stamped } from "./stamp.js";

/** The stored messages that one SUBSCRIBE asked for. */
export interface WantedPast {
  readonly after: number;
  readonly subscriptions: readonly SubscriptionOptions[];
}

/** The part of `Delivery` that the retained source calls. */
export interface RetainedOwner extends Pump {
  sourceMoved(): void;
}

interface Pass {
  /** The head at SUBSCRIBE. */
  readonly asOf: number;
  /** Those that ask for retained messages. */
  filters: FilterSet;
  past: (WantedPast & { readonly filters: FilterSet }) | null;
  /** `null` at a session that is not kept. */
  readonly progress: Progress | null;
  /** Made when the pass begins. */
  plan: PassPlan | null;
  /** Index into the plan. */
  next: number;
  cursor: number;
}

/** So many retained messages, which fill a client's window, do not wait behind long work. */
const STEPS_MIN = limits.inflightMax;

/** Pending passes of a session that is not kept; further ones are merged into the newest. */
const PASSES_MAX = 64;
/** On a node without memory, a client whose pending passes hold more than this cannot ask for another. */
const FEW_PASS_BYTES = 64 * 1024;

export class RetainedSource {
  /** How many messages the source has dealt with. */
  turns = 0;
  readonly #options: DeliveryOptions;
  readonly #sender: Sender;
  readonly #live: LiveSource;
  readonly #delivery: RetainedOwner;
  /** Stands for the client in retained messages that it published. */
  readonly #clientNumber: number;
  /** Oldest first. */
  #passes: Pass[] = [];
  #passBytes = 0;
  #isClosed = false;
  #newestSource = 0;
  /** The source continues in a later turn. */
  #isScheduled = false;
  /** Gives back the memory of the first pass's plan; no other pass has one. */
  #release: (() => void) | null = null;
  /** Reads the past of the first pass. */
  #reader: PastReader | null = null;

  constructor(options: DeliveryOptions, sender: Sender, live: LiveSource, delivery: RetainedOwner) {
    this.#options = options;
    this.#sender = sender;
    this.#live = live;
    this.#delivery = delivery;
    this.#clientNumber = clientNumberOf(options.clientId);
  }

  /** The head at which the next pass was asked for. */
  get nextAsOf(): number | undefined {
    return this.#passes[0]?.asOf;
  }

  /** The next pass has a past. It waits for the backlog of earlier subscriptions, which would otherwise bring old messages after newer ones. */
  get isPastNext(): boolean {
    return (this.#passes[0]?.past ?? null) !== null;
  }

  /** A kept session has come to a past whose end is not committed. No connection can have sent a message that follows it. */
  get isInOpenPast(): boolean {
    const pass = this.#passes[0];
    if (pass === undefined || pass.past === null || pass.progress === null) return false;
    return pass.progress.committed < pass.asOf && this.#live.cursor >= pass.asOf;
  }

  /** Stored messages are on their way from memory or the store. `sourceMoved` follows. */
  get isAboutToSend(): boolean {
    return this.#reader?.isBlocked === false;
  }

  /** A message waits that an earlier connection may have sent. */
  get isResuming(): boolean {
    return this.#passes.some(({ progress }) => progress !== null && progress.resendsThrough > 0);
  }

  /** Adds a pass for a session that is not kept. */
  want(wanted: readonly Filter[]): void {
    if (this.#passBytes > FEW_PASS_BYTES && !this.#options.context.broker.memory.takesClients) {
      this.#options.onFailed(new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS));
      return;
    }
    const newest =
      this.#passes.length >= PASSES_MAX ? this.#passes.findLastIndex(({ past }) => past === null) : 0;
    const [joined] = newest > 0 ? this.#passes.splice(newest, 1) : [];
    const filters = new FilterSet([...(joined?.filters.asked ?? []), ...wanted], this.#clientNumber);
    const asOf = this.#options.context.broker.head;
    this.#passes.push({ asOf, filters, past: null, progress: null, plan: null, next: 0, cursor: 0 });
    this.#count(passBytesOf(filters) - (joined === undefined ? 0 : passBytesOf(joined.filters)));
  }

  /** Adds a pass with a past for a session that is not kept. Each has a subscription of its own, which bounds their number. */
  wantPast(past: WantedPast): void {
    const asOf = this.#options.context.broker.head;
    const pass: Pass = { asOf, ...this.#partsOf(past), progress: null, plan: null, next: 0, cursor: 0 };
    this.#passes.push(pass);
    this.#count(bytesOf(pass));
  }

  /** Ends the past of the filters that a session that is not kept has removed. */
  keepPastOf(filters: readonly Filter[]): void {
    if (this.#passes.every(({ past }) => past === null)) return;
    const names = new Set(filters.map(({ filter }) => filter));
    this.#passes = this.#passes.filter((pass, index) => {
      this.#limitPast(
        pass,
        pass.past?.subscriptions.filter(({ filter }) => names.has(filter)),
      );
      // The first pass may be waiting for its plan, and ends in `pump`.
      const stays = index === 0 || pass.past?.subscriptions.length !== 0;
      if (!stays) this.#count(-bytesOf(pass));
      return stays;
    });
  }

  /** Follows the passes of a kept session. An earlier connection may have sent all of a resumed pass that has no past. */
  add(passes: readonly RetainedPass[], isResumed: boolean): void {
    for (const pass of this.#passes) {
      if (pass.past === null) continue;
      const own = pass.progress?.source ?? 0;
      const state = passes[firstIndex(passes, ({ source }) => source >= own)];
      if (state?.source === own) this.#limitPast(pass, state.subscriptions);
    }
    for (const state of passes) {
      const { source, asOf, subscriptions, through, pastAfter } = state;
      if (source <= this.#newestSource) continue;
      this.#newestSource = source;
      const resendsThrough = isResumed && pastAfter === undefined ? asOf : 0;
      const cursor = (): number => pass.cursor;
      const reading = {
        state,
        cursor,
        end: asOf,
        resendsThrough,
        quietThrough: resendsThrough,
        offlineAbove: asOf,
      };
      const progress = this.#sender.exchanges.reporter.track(new Progress(source, reading));
      const parts =
        pastAfter === undefined
          ? { filters: new FilterSet(subscriptions, this.#clientNumber), past: null }
          : this.#partsOf({ after: pastAfter, subscriptions });
      const pass: Pass = { asOf, ...parts, progress, plan: null, next: 0, cursor: through };
      this.#passes.push(pass);
      this.#count(bytesOf(pass));
    }
  }

  /** Offers messages until one has to wait. A pass above the head `asOfMax` sends only messages of the in-flight table. */
  pump(asOfMax: number): void {
    const { scheduler } = this.#options.context.clock;
    for (let steps = 0; !this.#isScheduled && this.#sender.outbox.isWritable; steps += 1) {
      const pass = this.#passes[0];
      if (pass === undefined || (pass.past !== null && this.#live.cursor < pass.asOf)) return;
      if (steps > STEPS_MIN && scheduler.isDue()) this.#goOnLater();
      else if (pass.plan === null) this.#makePlan(pass);
      else if (!this.#step(pass, pass.plan, asOfMax)) return;
    }
  }

  /** The connection is over. */
  close(): void {
    this.#releasePlan();
    this.#count(-this.#passBytes);
    this.#isClosed = true;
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

  #partsOf({ after, subscriptions }: WantedPast): Pick<Pass, "filters" | "past"> {
    const withRetained = subscriptions.filter(({ retainHandling }) => retainHandling !== 2);
    return {
      filters: new FilterSet(withRetained, this.#clientNumber),
      past: { after, subscriptions, filters: new FilterSet(subscriptions, this.#options.session.number) },
    };
  }

  /** The pass goes on from its cursor with the subscriptions that are left. */
  #limitPast(pass: Pass, subscriptions: readonly SubscriptionOptions[] = []): void {
    if (pass.past === null || subscriptions.length === pass.past.subscriptions.length) return;
    if (pass.plan !== null) this.#releasePlan();
    this.#count(-bytesOf(pass));
    Object.assign(pass, this.#partsOf({ after: pass.past.after, subscriptions }), { plan: null, next: 0 });
    this.#count(bytesOf(pass));
  }

  /** False when the pass has to wait. */
  #step(pass: Pass, plan: PassPlan, asOfMax: number): boolean {
    if (pass.past !== null && this.#isStoredNext(pass, plan)) {
      this.#reader ??= this.#readerOf(pass, plan, pass.past.filters);
      this.#reader.resume();
      return false;
    }
    if (pass.next < plan.size) return this.#offerNext(pass, plan, asOfMax);
    this.#finish(pass);
    return true;
  }

  /** The position up to which the pass has no stored messages left. */
  #storedThrough({ past, cursor, asOf }: Pass): number {
    if (past === null || past.subscriptions.length === 0) return asOf;
    return this.#reader?.cursor ?? Math.max(past.after, cursor);
  }

  #isStoredNext(pass: Pass, plan: PassPlan): boolean {
    return this.#storedThrough(pass) < (pass.next < plan.size ? plan.positionAt(pass.next) : pass.asOf);
  }

  #readerOf(pass: Pass, plan: PassPlan, filters: FilterSet): PastReader {
    const after = this.#storedThrough(pass);
    return new PastReader(this.#options, this.#sender.outbox, {
      filters,
      after,
      through: pass.asOf,
      isBegun: Math.max(after, pass.progress?.committed ?? 0) !== pass.past?.after,
      offer: (message) => this.#offerStored(pass, plan, message, filters),
      moved: () => {
        if (!this.#isScheduled && !this.#isStoredNext(pass, plan)) this.#goOnLater();
        this.#delivery.sourceMoved();
      },
    });
  }

  #offerStored(pass: Pass, plan: PassPlan, message: StoredMessage, filters: FilterSet): boolean {
    const { position, topic, publisher } = message;
    const planned = pass.next < plan.size ? plan.positionAt(pass.next) : Number.POSITIVE_INFINITY;
    // An older retained message has outlived its place in the store, and `pump` sends it first.
    if (planned < position) return false;
    // Ends the inherited exchanges of earlier messages that are gone, whose identifiers this one may be waiting for.
    pass.cursor = position - 1;
    const isRetained = planned === position;
    const match = filters.knownMatchOf(topic.name, publisher);
    if (match !== null && !this.#offerOfPast(pass, message, match, isRetained)) return false;
    this.#advance(pass, position, isRetained);
    return true;
  }

  #offerOfPast({ progress }: Pass, stored: StoredMessage, match: Match, isRetained: boolean): boolean {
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
      pass.past === null || message === null
        ? this.#sender.offer({ progress, position, message, match, isRetained: true, again, order })
        : this.#offerOfPast(pass, message, match, true);
    if (isTaken) this.#advance(pass, position, true);
    return isTaken;
  }

  #next({ next, filters }: Pass, plan: PassPlan): Pick<Offer, "message" | "match"> {
    const topic = plan.topicAt(next);
    const message = topic === null ? undefined : this.#lookUp(topic);
    // A newer message of the topic comes live. Of the old one only a PUBREL may be owed.
    if (message?.position !== plan.positionAt(next)) return nothingAt(plan.wasForTwo(next) ? 2 : 0);
    const match = filters.knownMatchOf(message.topic.name, message.publisher);
    if (match === null) return nothingAt(0);
    return this.#live.filters.matches(message.topic.name)
      ? { message, match }
      : nothingAt(qosOf(message, match));
  }

  #finish(pass: Pass): void {
    this.#releasePlan();
    this.#count(-bytesOf(pass));
    pass.cursor = pass.asOf;
    // Unlike `shift`, this frees the spare capacity.
    this.#passes = this.#passes.slice(1);
    if (pass.progress === null) return;
    const { exchanges } = this.#sender;
    // Another node may store more of the past, and would send it under identifiers that later messages get here.
    if (pass.past !== null && pass.progress.committed < pass.asOf) exchanges.persist(pass.progress);
    else exchanges.reporter.later();
  }

  /** At once, or in a later turn when many clients subscribe. */
  #makePlan(pass: Pass): void {
    this.#isScheduled = true;
    let isAtOnce = true;
    const make = (): void => {
      this.#isScheduled = false;
      if (!this.#sender.outbox.isOpen) return;
      const plan = this.#planOf(pass);
      this.#release = this.#options.context.broker.memory.reserveList(plan.size);
      if (this.#release === null) {
        // Keeps `pump` from making the plan again while the connection closes.
        this.#isScheduled = true;
        this.#options.onFailed(new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS));
        return;
      }
      pass.plan = plan;
      if (!isAtOnce) this.#delivery.pump();
    };
    const { scheduler } = this.#options.context.clock;
    // The SUBSCRIBE of so many filters has been a long piece of work already.
    if (pass.filters.asked.length > STEPS_MIN) scheduler.later(make, this.#options.access.login);
    else scheduler.run(make, this.#options.access.login);
    isAtOnce = false;
  }

  /** Exact filters are looked up; only wildcards are worth a look at all retained messages. */
  #planOf({ progress, filters, asOf, cursor }: Pass): PassPlan {
    const names = filters.filters.map(({ filter }) => filter);
    const messages = names.some(isWildcard)
      ? this.#options.context.broker.messages.retained(filters, true)
      : names.flatMap((name) => this.#lookUp(name) ?? []);
    const isAhead = (position: number): boolean => position > cursor && position <= asOf;
    const inOrder = messages
      .filter(({ position }) => isAhead(position))
      .sort((a, b) => a.position - b.position);
    const state = presentSession(this.#options)?.passes.find(({ source }) => source === progress?.source);
    return new PassPlan(filters, inOrder, state?.gone.filter(isAhead) ?? []);
  }

  /** Includes expired messages. */
  #lookUp(topic: string): StoredMessage | undefined {
    return this.#options.context.broker.messages.retained(topic, true)[0];
  }

  #goOnLater(): void {
    this.#isScheduled = true;
    this.#options.context.clock.scheduler.later(() => {
      this.#isScheduled = false;
      this.#delivery.pump();
    }, this.#options.access.login);
  }
}

function bytesOf({ filters, past }: Pass): number {
  return passBytesOf(filters) + (past === null ? 0 : passBytesOf(past.filters));
}

function nothingAt(qos: Match["qos"]): Pick<Offer, "message" | "match"> {
  return { message: null, match: { qos, retainAsPublished: false, subscriptionIds: [] } };
}
