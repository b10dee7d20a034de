/**
 * Checks MQTT shared subscriptions. In this file, a "member" is a client of a shared subscription. The committed log
 * shows which messages must be delivered, and this class records which member received each. A message may go to a
 * second member only if the first one left without acknowledging it.
 */

import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import type {
  SessionProgress,
  SubscribeCommand,
  UnsubscribeCommand,
} from "../../../src/state-machine/command.ts";
import type { CommandResult } from "../../../src/state-machine/effects.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { KeyBook } from "../shared-subscriptions/ordered/key-book.ts";
import type { World } from "../world/world.ts";
import type { Ledger } from "./ledger.ts";
import type { Stay } from "./session-book.ts";

/** One delivery of a message to a member, on one of its connections. */
interface Taking {
  readonly client: string;
  readonly stay: Stay;
  readonly qos: number;
}

class Share {
  readonly filter: string;
  /** The granted QoS of each member, by session number. */
  readonly members = new Map<number, 0 | 1 | 2>();
  /** The sessions that are or were members. */
  readonly sessions = new Set<number>();
  /** The sessions that ever subscribed at QoS 2. A message assigned to such a session stays with it, even after it unsubscribes. */
  readonly atTwo = new Set<number>();
  /** The sessions that unsubscribed, each with the newest position at that time. The position is `null` until that batch ends. */
  readonly left = new Map<number, number | null>();
  /** Whether there was no member at QoS 1 or 2 at some point of the current batch. */
  wasEmpty = true;
  /** Whether the session of a QoS 2 member ended during the current batch. */
  hasLost = false;
  /** The positions of the QoS 1 and 2 messages that some member must still receive. */
  readonly due = new Set<number>();
  readonly taken = new Map<number, Taking[]>();
  /** The positions delivered at QoS 0, each of which may go to one member at most. */
  readonly takenAtZero = new Set<number>();

  constructor(filter: string) {
    this.filter = filter;
  }

  get isHeard(): boolean {
    return [...this.members.values()].some((qos) => qos > 0);
  }
}

export class ShareBook {
  readonly keys: KeyBook;
  readonly #world: World;
  readonly #shares = new Map<string, Share>();
  /** The positions that each session has acknowledged for its shared subscription. A simulated client has at most one such subscription. */
  readonly #done = new Map<number, Set<number>>();
  /** The positions of the messages that may have been lost when a session ended. This applies only to QoS 2 messages. */
  readonly #lost = new Set<number>();

  constructor(world: World) {
    this.#world = world;
    this.keys = new KeyBook(world);
  }

  /** Resets the per-batch flags at the start of a batch. */
  begins(): void {
    for (const share of this.#shares.values()) {
      share.wasEmpty = !share.isHeard;
      share.hasLost = false;
    }
  }

  subscribes(
    { session, subscriptions }: SubscribeCommand,
    { subscriptions: answers }: Extract<CommandResult, { kind: "subscribed" }>,
  ): void {
    for (const [i, { filter, share, qos }] of subscriptions.entries()) {
      if (share === "" || answers[i]?.refused !== null) continue;
      const key = keyOf(share, filter);
      const present = this.#shares.getOrInsertComputed(key, () => new Share(filter));
      present.members.set(session, qos);
      present.sessions.add(session);
      if (qos === 2) present.atTwo.add(session);
      present.left.delete(session);
    }
  }

  unsubscribes({ session, filters }: UnsubscribeCommand): void {
    for (const { filter, share } of filters) {
      const present = this.#shares.get(keyOf(share, filter));
      if (present?.members.delete(session) !== true) continue;
      present.left.set(session, null);
      this.#afterLeave(present);
    }
  }

  /** Records the end of a session. The QoS 2 messages assigned to it are lost with it (MQTT-4.8.2-5). */
  gone(session: number): void {
    for (const share of this.#shares.values()) {
      if (share.atTwo.delete(session)) {
        for (const position of share.due) this.#lost.add(position);
        share.hasLost = true;
      }
      if (share.members.delete(session)) this.#afterLeave(share);
    }
  }

  /** Records the positions that a connected member has acknowledged. */
  done({ session, source, done }: SessionProgress): void {
    if (source === 0) return;
    const known = this.#done.get(session) ?? new Set();
    for (const position of done) known.add(position);
    this.#done.set(session, known);
  }

  /** Records the messages that a batch has appended. `head` is the newest position after the batch. */
  ends(appended: readonly StoredMessage[], head: number): void {
    this.keys.ends(head);
    for (const share of this.#shares.values()) {
      for (const [session, at] of share.left) share.left.set(session, at ?? head);
      if (share.wasEmpty || !share.isHeard) continue;
      for (const { position, topic, qos } of appended) {
        if (qos === 0 || !filterMatches(share.filter, topic.name)) continue;
        share.due.add(position);
        // The message may have been assigned to the member whose session ended.
        if (share.hasLost) this.#lost.add(position);
      }
    }
  }

  /** Checks a QoS 0 delivery to a member. */
  takesAtZero(key: string, client: string, position: number): void {
    const known = this.#shares.get(key)?.takenAtZero;
    this.#world.check(
      known?.has(position) === false,
      () => `${client} gets ${position} of ${key} at QoS 0, which somebody got`,
    );
    known?.add(position);
  }

  /** Checks a delivery to a subscriber. If the log has already ended its connection, another subscriber may have the message too. */
  takes(key: string, taking: Taking, position: number): void {
    const share = this.#shares.get(key);
    if (share === undefined) {
      this.#world.fail(`${taking.client} gets ${position} of a share that nobody is in`);
      return;
    }
    const { client, stay } = taking;
    const takings = share.taken.get(position) ?? [];
    share.taken.set(position, [...takings, taking]);
    share.due.delete(position);
    if (stay.isOver) return;
    const leftAt = share.left.get(stay.session) ?? Number.POSITIVE_INFINITY;
    this.#world.check(position <= leftAt, () => `${client} gets ${position} of ${key}, and had left it`);
    for (const other of takings) this.#check(key, taking, other, position);
    const isOver = [...share.sessions].some((session) => this.#done.get(session)?.has(position) === true);
    this.#world.check(!isOver, () => `${client} gets ${position} of ${key}, which was done with`);
  }

  /** Returns the first required position that no member has received, or `null` if there is none. */
  lacks(key: string, ledger: Ledger): number | null {
    const share = this.#shares.get(key);
    for (const position of share?.due ?? []) {
      const fact = ledger.at(position);
      if (fact === undefined || ledger.mayStayAway(fact)) continue;
      if (fact.qos === 2 && this.#lost.has(position)) continue;
      return position;
    }
    return null;
  }

  #check(key: string, { client, stay }: Taking, other: Taking, position: number): void {
    const world = this.#world;
    world.check(
      other.stay.isOver,
      () =>
        `${client} gets ${position} of ${key}, which is with ${other.client}${other.stay === stay ? " already" : ""}`,
    );
    const isOthers = other.stay.session !== stay.session;
    world.check(
      other.qos < 2 || !isOthers,
      () => `${client} gets ${position} of ${key}, which went to ${other.client} at QoS 2`,
    );
    if (isOthers) world.counts["given on to another member"] += 1;
  }

  #afterLeave(share: Share): void {
    if (share.members.size === 0) {
      share.due.clear();
      this.keys.discards();
    }
    if (!share.isHeard) share.wasEmpty = true;
  }
}

export function keyOf(share: string, filter: string): string {
  return `$share/${share}/${filter}`;
}
