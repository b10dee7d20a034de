/** The part of a session client that takes the messages of one subscription identifier, or all where it uses none. */
import { filterMatches } from "../../src/base/topic-names/topic-name.js";
import type { Fact, Ledger } from "./ledger.js";
import type { Setting } from "./setting.js";
import type { World } from "./world.js";

export type Filters = readonly { readonly filter: string; readonly qos: 1 | 2 }[];

export class Handler {
  /** 0 for none. */
  readonly subscriptionId: number;
  readonly filters: Filters;
  readonly order: InOrder;
  /** Every match above is due; `null` before SUBACK. */
  dueAbove: number | null = null;
  /** The first SUBSCRIBE was sent when the stream was this long: nothing at or below is to come. */
  maybeAbove: number | null = null;
  readonly #name: string;
  readonly #setting: Setting;
  /** Positions that came at least once. */
  readonly #got = new Set<number>();
  #highest = 0;

  constructor(name: string, setting: Setting, subscriptionId: number, filters: Filters) {
    this.#name = name;
    this.#setting = setting;
    this.subscriptionId = subscriptionId;
    this.filters = filters;
    this.order = new InOrder(name, setting.world, setting.ledger);
  }

  /** `null` when it has everything. */
  get lacks(): string | null {
    if (this.dueAbove === null) return "its subscription";
    for (let at = this.dueAbove + 1; at <= this.#setting.ledger.head; at += 1) {
      if (!this.#got.has(at) && this.#isDue(at)) return `position ${at}`;
    }
    return this.order.owed === null ? null : `position ${this.order.owed} once more`;
  }

  /** The highest that a message may come at; 0 for one that it did not ask for. */
  qosFor(topic: string): number {
    return Math.max(0, ...this.filters.map(({ filter, qos }) => (filterMatches(filter, topic) ? qos : 0)));
  }

  /** A message that counts as new for it. One that may stay away may come late: one node has it still, others leave it out. */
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
 * What a client with a session may rely on at each of its connections: everything comes in the order of the stream, and what it has not
 * acknowledged comes once more (MQTT 5.0, 4.4 and 4.6).
 */
class InOrder {
  readonly #name: string;
  readonly #world: World;
  readonly #ledger: Ledger;
  /** The last that came at this connection; `null` where what it subscribes changes meanwhile: some comes again then. */
  #last: number | null = null;
  /** Positions that came at this connection and were not acknowledged yet. */
  readonly #unacknowledged = new Set<number>();
  /** Those of earlier ones. */
  readonly #owed = new Set<number>();

  constructor(name: string, world: World, ledger: Ledger) {
    this.#name = name;
    this.#world = world;
    this.#ledger = ledger;
  }

  /** A connection begins. */
  begins(isSubscribed: boolean): void {
    this.#last = isSubscribed ? 0 : null;
  }

  /** And is over. */
  ends(): void {
    for (const position of this.#unacknowledged) this.#owed.add(position);
    this.#unacknowledged.clear();
  }

  /** A message comes, with `qos`. */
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

  /** The first that has to come once more; `null` for none. */
  get owed(): number | null {
    for (const position of this.#owed) {
      const fact = this.#ledger.at(position);
      if (fact !== undefined && !this.#ledger.mayStayAway(fact)) return position;
    }
    return null;
  }
}
