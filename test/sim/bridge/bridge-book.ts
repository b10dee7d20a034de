/**
 * Checks the messages that cross the bridge between Jangada and a simulated remote broker. Each topic's messages must
 * arrive in order, although duplicates are allowed. The newest message must also be the last to arrive.
 *
 * This class also checks that every incoming message is stored. `ConsumerBook` checks that every outgoing one is sent.
 */
import { type Fact, isFromBridge, type Ledger } from "../checkers/ledger.ts";
import type { Profile } from "../profile.ts";
import type { World } from "../world/world.ts";
import { DROPPED_TOPIC } from "./bridge-operator.ts";

/** The messages of one topic that have crossed the bridge in one direction. Each is identified by its number in publishing order. */
interface Arrivals {
  readonly seen: Set<number>;
  newest: number;
  last: number;
}

export class BridgeBook {
  readonly name = "the bridge";
  readonly #world: World;
  readonly #ledger: Ledger;
  readonly #out = new Map<string, Arrivals>();
  readonly #in = new Map<string, Arrivals>();
  /** The messages that the remote broker has published for the bridge, by id. */
  readonly #published = new Map<string, { readonly topic: string; readonly place: number }>();
  readonly #missing = new Set<string>();
  /** By message position, how many times the connection closed while that message was the only one waiting for a PUBACK. */
  readonly #ends = new Map<number, number>();
  /** The positions of the messages that the remote broker refused temporarily. Later messages may have overtaken them. */
  readonly #refused = new Set<number>();
  /** Returns whether the bridge may lose a topic's outgoing messages by design. */
  readonly #mayLose: (topic: string) => boolean;
  #readThrough = 0;

  constructor(world: World, ledger: Ledger, { bridgeLoss }: Profile) {
    this.#mayLose = (topic) => bridgeLoss === "qos0" || (bridgeLoss === "outage" && topic === DROPPED_TOPIC);
    this.#world = world;
    this.#ledger = ledger;
  }

  /** Describes a delivery that is still outstanding, or is `null` if there is none. */
  get lacks(): string | null {
    this.#readLedger();
    const [missing] = this.#missing;
    if (missing !== undefined) return `${missing} of the other broker`;
    for (const [topic, { last, newest }] of this.#in)
      if (last !== newest) return `the newest message as the last of ${topic} here`;
    for (const [topic, { last, newest }] of this.#out) {
      const isBrokerInitiated =
        !this.#ledger.mayStayAway(this.#ledger.at(newest)!) &&
        !this.#mayBeLate(newest) &&
        !this.#mayLose(topic);
      if (last !== newest && isBrokerInitiated)
        return `${newest} as the last of ${topic} there, which is ${last}`;
    }
    return null;
  }

  /** Records a publish by the remote broker. `topic` is the local topic name. */
  published(id: string, topic: string): void {
    this.#published.set(id, { topic, place: this.#published.size + 1 });
    this.#missing.add(id);
  }

  /** Checks that a message is committed when a node sends its PUBACK. */
  acknowledged(id: string): void {
    this.#readLedger();
    this.#world.check(!this.#missing.has(id), () => `the bridge acknowledges ${id} before its commit`);
  }

  /** Checks a message that the bridge has delivered to the remote broker. See `isProbe` and `isSuspect` for those that may be out of order. */
  arrived(fact: Fact, isUnfinished: boolean, isProbe: boolean): void {
    const { topic, position } = fact;
    // The bridge must not resend a finished message, because the old value would then arrive after newer ones.
    this.#world.check(
      isUnfinished || this.#mayLose(topic) || this.#ledger.mayStayAway(fact) || this.isSuspect(position),
      () => `the bridge sends ${position} of ${topic}, which it has finished`,
    );
    if (isProbe) return;
    const isInOrder = arrive(this.#out, topic, position) || this.#mayBeLate(position);
    this.#world.check(isInOrder, () => `the bridge sends ${position} of ${topic} after a later one`);
    this.#world.counts["bridged out"] += 1;
  }

  /** Returns whether this message is sent early to test the link. The bridge does that after an older message has closed a connection. */
  isProbe({ position }: Fact, open: Iterable<{ readonly position: number }>): boolean {
    return [...open].some((job) => job.position < position && this.#ends.has(job.position));
  }

  refusedForATime(position: number): void {
    this.#refused.add(position);
  }

  #mayBeLate(position: number): boolean {
    return this.isSuspect(position) || this.#refused.has(position);
  }

  endedOn(position: number): void {
    this.#ends.set(position, (this.#ends.get(position) ?? 0) + 1);
  }

  /** Returns whether the message has ended two connections, so that the bridge may give up on it. */
  isSuspect(position: number): boolean {
    return (this.#ends.get(position) ?? 0) >= 2;
  }

  #readLedger(): void {
    const world = this.#world;
    for (const fact of this.#ledger.facts.slice(this.#readThrough).filter(isFromBridge)) {
      const [id = ""] = fact.id.split(" ");
      const { topic, place = 0 } = this.#published.get(id) ?? {};
      world.check(topic === fact.topic, () => `the bridge stores ${id} in ${fact.topic}`);
      world.check(arrive(this.#in, fact.topic, place), () => `the bridge stores ${id} after a later one`);
      world.counts[this.#missing.delete(id) ? "bridged in" : "bridged in again"] += 1;
    }
    // A message that cannot be stored, as when there are too many topics, becomes a dead letter instead.
    for (const { id, topic } of this.#ledger.facts.slice(this.#readThrough))
      if (topic === "$dead/$schema") this.#missing.delete(id.split(" ")[2] ?? "");
    this.#readThrough = this.#ledger.head;
  }
}

/** Records an arrival. Returns false if the message arrives for the first time, but after a later message. */
function arrive(topics: Map<string, Arrivals>, topic: string, place: number): boolean {
  const arrivals = topics.get(topic) ?? { seen: new Set(), newest: 0, last: 0 };
  const isInOrder = arrivals.seen.has(place) || place > arrivals.newest;
  topics.set(topic, {
    seen: arrivals.seen.add(place),
    newest: Math.max(arrivals.newest, place),
    last: place,
  });
  return isInOrder;
}
