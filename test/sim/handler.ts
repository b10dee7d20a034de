/** The part of a session client that takes the messages of one subscription identifier, or all where it uses none. */
import { filterMatches } from "../../src/topic-names/topic-name.js";
import { InOrder } from "./in-order.js";
import type { Fact } from "./ledger.js";
import type { Setting } from "./setting.js";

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
