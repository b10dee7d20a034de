/**
 * The retained messages that a client asked for (MQTT-3.3.1-9): one pass for each SUBSCRIBE, oldest message first. A pass looks each message up
 * just before it goes, so a slow client holds no payloads, and a message that was deleted or replaced does not come back.
 */

import { JangadaError, NO_MEMORY_FOR_CLIENTS } from "../../../errors.js";
import { passBytesOf } from "../../../limits/limits.js";
import { clientNumberOf, type StoredMessage } from "../../../state-machine/effects.js";
import type { RetainedPass } from "../../../state-machine/sessions/session-view.js";
import { isWildcard } from "../../../topic-names/topic-name.js";
import { type Filter, FilterSet, type Match } from "../../../topics/filter-set.js";
import { type DeliveryOptions, type Pump, presentSession } from "./context.js";
import type { LiveSource } from "./live-source.js";
import { Progress } from "./progress.js";
import { qosOf } from "./publish-packet.js";
import type { Offer, Sender } from "./sender.js";

interface Pass {
  /** The head at SUBSCRIBE. */
  readonly asOf: number;
  readonly filters: FilterSet;
  /** `null` at a session that is not kept. */
  readonly progress: Progress | null;
  /** Made when the pass begins. */
  plan: PassPlan | null;
  /** Index into the plan. */
  next: number;
  cursor: number;
}

/** Messages looked up in one turn of the event loop. */
const LOOKED_UP_PER_TURN = 1_024;
/** Trying so many filters on a message takes as long as looking it up. */
const FILTERS_PER_LOOK_UP = 256;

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
  readonly #delivery: Pump;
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

  constructor(options: DeliveryOptions, sender: Sender, live: LiveSource, delivery: Pump) {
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

  /** A message waits that an earlier connection may have sent. */
  get isResuming(): boolean {
    return this.#passes.some(({ progress }) => progress !== null && progress.resendsThrough > 0);
  }

  /** Adds a pass for a session that is not kept. */
  want(wanted: readonly Filter[]): void {
    if (this.#passBytes > FEW_PASS_BYTES && !this.#options.context.broker.takesClients) {
      this.#options.onFailed(new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS));
      return;
    }
    const joined = this.#passes.length >= PASSES_MAX ? this.#passes.pop() : undefined;
    const filters = new FilterSet([...(joined?.filters.asked ?? []), ...wanted], this.#clientNumber);
    const asOf = this.#options.context.broker.head;
    this.#passes.push({ asOf, filters, progress: null, plan: null, next: 0, cursor: 0 });
    this.#count(passBytesOf(filters) - (joined === undefined ? 0 : passBytesOf(joined.filters)));
  }

  /** Adds the new passes of a kept session. An earlier connection may have sent all of a resumed pass. */
  add(passes: readonly RetainedPass[], isResumed: boolean): void {
    for (const state of passes) {
      const { source, asOf, subscriptions, through } = state;
      if (source <= this.#newestSource) continue;
      this.#newestSource = source;
      const resendsThrough = isResumed ? asOf : 0;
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
      const filters = new FilterSet(subscriptions, this.#clientNumber);
      const pass: Pass = { asOf, filters, progress, plan: null, next: 0, cursor: through };
      this.#passes.push(pass);
      this.#count(passBytesOf(filters));
    }
  }

  /** Offers messages until one has to wait. A pass above the head `asOfMax` sends only messages of the in-flight table. */
  pump(asOfMax: number): void {
    const cost = 1 + Math.floor(this.#live.filters.filters.length / FILTERS_PER_LOOK_UP);
    for (let left = LOOKED_UP_PER_TURN; !this.#isScheduled && this.#sender.outbox.isWritable; left -= cost) {
      const pass = this.#passes[0];
      if (pass === undefined) return;
      if (left <= 0) this.#goOnLater();
      else if (pass.plan === null) this.#makePlan(pass);
      else if (pass.next === pass.plan.size) this.#finish(pass);
      else if (!this.#offerNext(pass, pass.plan, asOfMax)) return;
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
  }

  #offerNext(pass: Pass, plan: PassPlan, asOfMax: number): boolean {
    const { progress, asOf } = pass;
    const position = plan.positionAt(pass.next);
    const { message, match } = this.#next(pass, plan);
    const again = position <= (progress?.resendsThrough ?? 0);
    const ownOrder = this.#live.hasPassed(asOf) ? "canonical" : "noncanonical";
    const order = asOf > asOfMax ? "later" : ownOrder;
    if (!this.#sender.offer({ progress, position, message, match, isRetained: true, again, order }))
      return false;
    pass.cursor = position;
    pass.next += 1;
    this.turns += 1;
    return true;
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
    this.#count(-passBytesOf(pass.filters));
    pass.cursor = pass.asOf;
    // Unlike `shift`, this frees the spare capacity.
    this.#passes = this.#passes.slice(1);
    if (pass.progress !== null) this.#sender.exchanges.reporter.later();
  }

  /** At once, or in a later turn when many clients subscribe. */
  #makePlan(pass: Pass): void {
    this.#isScheduled = true;
    let isAtOnce = true;
    this.#options.context.turnBudget.run(() => {
      this.#isScheduled = false;
      if (!this.#sender.outbox.isOpen) return;
      const plan = this.#planOf(pass);
      this.#release = this.#options.context.broker.holdList(plan.size);
      if (this.#release === null) {
        // Keeps `pump` from making the plan again while the connection closes.
        this.#isScheduled = true;
        this.#options.onFailed(new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS));
        return;
      }
      pass.plan = plan;
      if (!isAtOnce) this.#delivery.pump();
    });
    isAtOnce = false;
  }

  /** Exact filters are looked up; only wildcards are worth a look at all retained messages. */
  #planOf({ progress, filters, asOf, cursor }: Pass): PassPlan {
    const names = filters.filters.map(({ filter }) => filter);
    const messages = names.some(isWildcard)
      ? this.#options.context.broker.retained(filters, true)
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
    return this.#options.context.broker.retained(new FilterSet([{ filter: topic, qos: 0 }]), true)[0];
  }

  #goOnLater(): void {
    const { clock, turnBudget } = this.#options.context;
    this.#isScheduled = true;
    clock.soon(() =>
      turnBudget.run(() => {
        this.#isScheduled = false;
        this.#delivery.pump();
      }),
    );
  }
}

function nothingAt(qos: Match["qos"]): Pick<Offer, "message" | "match"> {
  return { message: null, match: { qos, retainAsPublished: false, subscriptionIds: [] } };
}

/**
 * The retained messages of one pass, in position order. The plan holds no payloads: only topic, position and whether the QoS was 2, which
 * matters if a message is gone when its turn comes.
 */
class PassPlan {
  readonly #filters: FilterSet;
  /** `null` for a message that was gone before the plan was made. */
  readonly #topics: (string | null)[] = [];
  readonly #positions: Float64Array;
  /** 1 for a message that was published at QoS 2, unless No Local rules that QoS out. */
  readonly #mayBeAtTwo: Uint8Array;

  /** `gone` has the positions of removed QoS 2 messages. Both lists are in position order. */
  constructor(filters: FilterSet, messages: readonly StoredMessage[], gone: readonly number[]) {
    const size = messages.length + gone.length;
    this.#filters = filters;
    this.#positions = new Float64Array(size);
    this.#mayBeAtTwo = new Uint8Array(size);
    let nextGone = 0;
    for (const message of messages) {
      for (; (gone[nextGone] ?? Number.POSITIVE_INFINITY) < message.position; nextGone += 1) {
        this.#add(null, gone[nextGone] ?? 0, true);
      }
      this.#add(message.topic.name, message.position, this.#mayGoAtTwo(message));
    }
    for (const position of gone.slice(nextGone)) this.#add(null, position, true);
  }

  get size(): number {
    return this.#topics.length;
  }

  /** Topic of the message; `null` for one that was gone when the plan was made. */
  topicAt(index: number): string | null {
    return this.#topics[index] ?? null;
  }

  positionAt(index: number): number {
    return this.#positions[index] ?? 0;
  }

  /** Whether the message would have been sent at QoS 2. Computed only for a message that is gone, because there may be many filters. */
  wasForTwo(index: number): boolean {
    if (this.#mayBeAtTwo[index] !== 1) return false;
    const topic = this.topicAt(index);
    return topic === null || this.#filters.knownMatchOf(topic, 0)?.qos === 2;
  }

  #mayGoAtTwo({ qos, topic, publisher }: StoredMessage): boolean {
    if (qos < 2 || publisher === 0 || publisher !== this.#filters.excluding) return qos === 2;
    return this.#filters.knownMatchOf(topic.name, publisher)?.qos === 2;
  }

  #add(topic: string | null, position: number, mayBeAtTwo: boolean): void {
    const index = this.#topics.push(topic) - 1;
    this.#positions[index] = position;
    this.#mayBeAtTwo[index] = Number(mayBeAtTwo);
  }
}
