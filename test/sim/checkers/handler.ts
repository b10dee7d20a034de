/** Checks the messages that an MQTT client receives under one subscription identifier, or all of them if it uses no identifiers. */
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import type { Setting } from "../nodes/setting.ts";
import type { World } from "../world/world.ts";
import type { Fact, Ledger } from "./ledger.ts";

export type Filters = readonly { readonly filter: string; readonly qos: 1 | 2 }[];

export class Handler {
  /** The subscription identifier, or 0 for none. */
  readonly subscriptionId: number;
  readonly filters: Filters;
  readonly order: InOrder;
  /** Every matching message above this position must be delivered. It is `null` before SUBACK. */
  dueAbove: number | null = null;
  /** The newest position when the first SUBSCRIBE was sent. Only later messages may be delivered. */
  maybeAbove: number | null = null;
  readonly #name: string;
  readonly #setting: Setting;
  /** The positions that were received at least once. */
  readonly #got = new Set<number>();
  #highest = 0;

  constructor(name: string, setting: Setting, subscriptionId: number, filters: Filters) {
    this.#name = name;
    this.#setting = setting;
    this.subscriptionId = subscriptionId;
    this.filters = filters;
    this.order = new InOrder(name, setting.world, setting.ledger);
  }

  /** Describes a delivery that is still outstanding, or is `null` if there is none. */
  get lacks(): string | null {
    if (this.dueAbove === null) return "its subscription";
    for (let at = this.dueAbove + 1; at <= this.#setting.ledger.head; at += 1) {
      if (!this.#got.has(at) && this.#isDue(at)) return `position ${at}`;
    }
    return this.order.owed === null ? null : `position ${this.order.owed} once more`;
  }

  /** Returns the highest QoS at which a message on this topic may be delivered, or 0 if no filter matches. */
  qosFor(topic: string): number {
    return Math.max(0, ...this.filters.map(({ filter, qos }) => (filterMatches(filter, topic) ? qos : 0)));
  }

  /** Checks one delivered message. An expired or deleted message may be resent out of order, because only some nodes still store it. */
  took(fact: Fact, qos: number, dup: boolean): void {
    const { world, ledger } = this.#setting;
    const { id, position } = fact;
    const isLate = dup && ledger.mayStayAway(fact);
    const isRepeat = this.#got.has(position);
    world.check(
      position > (this.maybeAbove ?? 0),
      () => `${this.#name} gets ${id}, older than what it asked for`,
    );
    world.check(!isRepeat || qos === 1, () => `${this.#name} gets ${id} twice at QoS ${qos}`);
    world.check(!isRepeat || dup, () => `${this.#name} gets ${id} again, without DUP`);
    world.check(
      isRepeat || isLate || position > this.#highest,
      () => `${this.#name} gets ${id} after ${this.#highest}`,
    );
    this.#got.add(position);
    this.#highest = Math.max(this.#highest, position);
  }

  #isDue(position: number): boolean {
    const { ledger } = this.#setting;
    const fact = ledger.at(position);
    if (fact === undefined || fact.qos === 0 || ledger.mayStayAway(fact)) return false;
    return this.qosFor(fact.topic) > 0;
  }
}

/**
 * Checks a persistent session's guarantees on each of its connections: messages arrive in stream order, and
 * unacknowledged ones are redelivered (MQTT 5.0, 4.4 and 4.6).
 */
class InOrder {
  readonly #name: string;
  readonly #world: World;
  readonly #ledger: Ledger;
  /** The last position received on this connection. It is `null` if the client subscribes on this connection, because messages may then repeat. */
  #last: number | null = null;
  /** The positions received on this connection and not acknowledged yet. */
  readonly #unacknowledged = new Set<number>();
  /** The unacknowledged positions of earlier connections, which must be redelivered. */
  readonly #owed = new Set<number>();

  constructor(name: string, world: World, ledger: Ledger) {
    this.#name = name;
    this.#world = world;
    this.#ledger = ledger;
  }

  /** Records the start of a connection. */
  begins(isSubscribed: boolean): void {
    this.#last = isSubscribed ? 0 : null;
  }

  /** Records the end of a connection. */
  ends(): void {
    for (const position of this.#unacknowledged) this.#owed.add(position);
    this.#unacknowledged.clear();
  }

  /** Checks the order of a message that is delivered at `qos`. */
  took(fact: Fact, qos: number, dup: boolean): void {
    const { id, position } = fact;
    if (qos > 0) {
      this.#owed.delete(position);
      this.#unacknowledged.add(position);
    }
    const last = this.#last;
    if (last === null || (dup && this.#ledger.isDeleted(fact.topicId))) return;
    this.#world.check(position > last, () => `${this.#name} gets ${id} at ${position} after ${last}`);
    this.#last = position;
  }

  acknowledges(position: number): void {
    this.#unacknowledged.delete(position);
  }

  /** The first position that must still be redelivered, or `null` if there is none. */
  get owed(): number | null {
    for (const position of this.#owed) {
      const fact = this.#ledger.at(position);
      if (fact !== undefined && !this.#ledger.mayStayAway(fact)) return position;
    }
    return null;
  }
}
