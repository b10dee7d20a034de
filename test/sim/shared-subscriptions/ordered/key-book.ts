/**
 * Checks the order of each key in an ordered shared subscription, from the packets that its workers receive and send.
 * It takes only the setting and the ends of connections from the committed log. For messages with QoS 1 or 2:
 *
 * 1. A key's messages first arrive in the order in which they were published.
 * 2. On each connection they arrive in that order, including those that are sent again.
 * 3. A worker gets none while another connected worker has not acknowledged one.
 * 4. A worker gets what its predecessor left unacknowledged before it gets anything newer.
 */
import type { ShareSettings } from "../../../../src/state-machine/shared-subscriptions/commands.ts";
import type { Fact, Ledger } from "../../checkers/ledger.ts";
import type { Stay } from "../../checkers/session-book.ts";
import type { World } from "../../world/world.ts";

/** One connection of a worker. */
export interface Receiver {
  readonly client: string;
  readonly stay: Stay;
}

class Key {
  /** The positions that have arrived at any worker, and the highest of them. */
  readonly arrived = new Set<number>();
  newest = 0;
  /** The newest position that each connection has received. */
  readonly newestOf = new Map<Stay, number>();
  /** The messages that have arrived and that no worker has acknowledged, with the connections that received them. */
  readonly unacknowledged = new Map<Fact, Receiver[]>();
  lastClient = "";
}

export class KeyBook {
  readonly #world: World;
  #keys = new Map<string, Key>();
  /** The number of topic levels in a key (0 for all), or `null` while the subscription is unordered. */
  #levels: number | null = null;
  /** The order is checked for the messages after this position, which were published under the present setting. */
  #orderedAfter = 0;
  /** The messages up to this position may have been discarded, because the last subscriber left. */
  #discardedThrough = 0;

  constructor(world: World) {
    this.#world = world;
  }

  /** Records a committed setting. Until its batch ends, it is not known which messages it covers. */
  configures({ order, levels }: ShareSettings): void {
    const next = order === "none" ? null : levels;
    if (next === this.#levels) return;
    this.#levels = next;
    this.#keys = new Map();
    this.#orderedAfter = Number.POSITIVE_INFINITY;
  }

  /** Records that the last subscriber has left. */
  discards(): void {
    this.#discardedThrough = Number.POSITIVE_INFINITY;
  }

  /** Records the end of a batch, after which `head` is the newest position. */
  ends(head: number): void {
    this.#orderedAfter = Math.min(this.#orderedAfter, head);
    this.#discardedThrough = Math.min(this.#discardedThrough, head);
  }

  /** Checks a PUBLISH with QoS 1 or 2. */
  arrives(fact: Fact, receiver: Receiver, ledger: Ledger): void {
    const key = this.#keyOf(fact);
    if (key === undefined) return;
    const { position } = fact;
    const { client, stay } = receiver;
    const before = key.newestOf.get(stay) ?? 0;
    this.#check(position > before, fact, client, `after ${before} on one connection`);
    // A connection that the log has ended may still receive what was on its way.
    if (!stay.isOver) this.#checkAcrossWorkers(key, fact, receiver, ledger);
    const receivers = key.unacknowledged.get(fact);
    if (receivers !== undefined) receivers.push(receiver);
    else if (!key.arrived.has(position)) key.unacknowledged.set(fact, [receiver]);
    const { counts } = this.#world;
    counts["ordered messages"] += 1;
    if (key.lastClient !== "" && key.lastClient !== client) counts["keys moved"] += 1;
    key.lastClient = client;
    key.arrived.add(position);
    key.newest = Math.max(key.newest, position);
    key.newestOf.set(stay, position);
  }

  /** Records that a worker sends PUBACK or PUBREC. */
  acknowledges(fact: Fact): void {
    this.#keyOf(fact)?.unacknowledged.delete(fact);
  }

  #checkAcrossWorkers(key: Key, fact: Fact, { client, stay }: Receiver, ledger: Ledger): void {
    const { position } = fact;
    for (const [other, receivers] of key.unacknowledged) {
      const holder = receivers.find((it) => it.client !== client && !it.stay.isOver)?.client;
      this.#check(
        holder === undefined,
        fact,
        client,
        `while ${holder} has not acknowledged ${other.position}`,
      );
      // A message with QoS 2 is lost if the session of its worker ends (MQTT-4.8.2-5).
      const mayBeLost =
        other.qos === 2 || other.position <= this.#discardedThrough || ledger.mayStayAway(other);
      if (other.position >= position || mayBeLost) continue;
      const isRepeated = receivers.some((it) => it.stay === stay);
      this.#check(isRepeated, fact, client, `before ${other.position}, which was left unacknowledged`);
    }
    const isInOrder = position > key.newest || key.arrived.has(position);
    this.#check(isInOrder, fact, client, `for the first time after ${key.newest} has arrived`);
  }

  #check(holds: boolean, { position, topic }: Fact, client: string, when: string): void {
    this.#world.check(holds, () => `key order: ${client} gets ${position} of ${topic} ${when}`);
  }

  #keyOf({ topic, position }: Fact): Key | undefined {
    if (this.#levels === null || position <= this.#orderedAfter) return undefined;
    const name = topic
      .split("/")
      .slice(0, this.#levels || undefined)
      .join("/");
    return this.#keys.getOrInsertComputed(name, () => new Key());
  }
}
