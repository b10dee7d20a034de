/**
 * The ledger is the list of all messages that any node or client has seen in a run, with their positions and offsets.
 * It checks that everyone sees the same message at a position, that no message is stored twice, and that positions and
 * offsets have no gaps.
 */

import { BRIDGE_PUBLISHERS } from "../../../src/state-machine/consumers/consumer-view.ts";
import type { Published } from "../../../src/state-machine/effects.ts";
import type { StoredMessage, TopicRef } from "../../../src/state-machine/message.ts";
import { readMessageProperties } from "../../../src/state-machine/message-properties.ts";
import { Downtime } from "../time/downtime.ts";
import type { World } from "../world/world.ts";

export interface Fact {
  readonly id: string;
  readonly position: number;
  readonly offset: number;
  readonly topicId: number;
  readonly topic: string;
  readonly timestampMs: number;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  readonly bytes: number;
  readonly expiresAtMs: number;
  /** The number of the session that published the message, or 0 for none. */
  readonly sessionNumber: number;
}

const ID_PREFIX = "sim/";
/** The prefix of the id of every scheduled message. `DelayBook` checks how often such a message is published. */
export const REPEATED = "later-again-";
export const CLIENTS = "$clients/";
export const ALARMS = "$alarms/";

/** Encodes a message id as a content type, which the broker passes on unread. */
export function contentTypeOf(id: string): string {
  return ID_PREFIX + id;
}

/** Decodes the message id from a result of `contentTypeOf`. */
export function idOf(contentType: string): string {
  return contentType.slice(ID_PREFIX.length);
}

/** Returns a message's id. MQTT 3.1.1 has no content type, so there the whole payload is the id. */
export function identityOf({ contentType, payload }: Pick<StoredMessage, "contentType" | "payload">): string {
  return contentType === "" ? Buffer.from(payload).toString("latin1") : idOf(contentType);
}

export function isDeadLetter({ topic }: StoredMessage): boolean {
  return topic.name.startsWith("$dead/");
}

export function isLetterOfRefusal({ topic }: StoredMessage): boolean {
  return topic.name === "$dead/$schema";
}

export function isLetterOfGroup({ topic }: StoredMessage): boolean {
  return topic.name.startsWith("$dead/$share/");
}

/** Returns the topics and positions that a dead letter came from, including through earlier dead letters. */
export function originsOf(message: StoredMessage): (readonly [topic: string, position: number])[] {
  const said = isDeadLetter(message) ? readMessageProperties(message.properties).userProperties : [];
  return said.flatMap(([name, topic], at) =>
    name === "jangada-topic" ? [[topic, Number.parseInt(said[at + 1]?.[1] ?? "", 10)] as const] : [],
  );
}

/** Returns whether a dead letter must be erased because its original topic was deleted. `deleted` has the position of each deletion. */
export function isFromDeleted(message: StoredMessage, deleted: ReadonlyMap<string, number>): boolean {
  return originsOf(message).some(([topic, position]) => position <= (deleted.get(topic) ?? 0));
}

export function isFromBridge({ sessionNumber }: Pick<Fact, "sessionNumber">): boolean {
  return sessionNumber > BRIDGE_PUBLISHERS;
}

/** Returns whether the state machine itself wrote the message, as it does for presence, alarms and `$clients/`. */
function isOfMachine({ contentType, payload }: StoredMessage): boolean {
  return contentType === "" ? payload.byteLength === 0 : contentType === "application/json";
}

function nameOf(message: StoredMessage): string {
  if (isOfMachine(message)) return `${message.position} ${Buffer.from(message.payload)}`;
  // These ids can repeat: the remote broker resends unacknowledged messages, and schedules recur.
  if (isFromBridge(message) || identityOf(message).startsWith(REPEATED))
    return `${identityOf(message)} at ${message.position}`;
  if (isLetterOfRefusal(message)) return `letter ${message.position} ${identityOf(message)}`;
  // A dead letter has the same body as its original, so it needs another id. `ConsumerBook` checks dead letters for duplicates.
  return isDeadLetter(message) ? `letter ${message.position}` : identityOf(message);
}

function factOf(message: StoredMessage): Fact {
  const { position, offset, topic, timestampMs, qos, retain, payload, expiresAtMs, sessionNumber } = message;
  const id = nameOf(message);
  const bytes = payload.byteLength;
  const named = { topicId: topic.id, topic: topic.name };
  return { id, position, offset, ...named, timestampMs, qos, retain, bytes, expiresAtMs, sessionNumber };
}

/** Returns the payload of a message, which is derived from its id. */
export function payloadOf(id: string, bytes: number): Uint8Array {
  return Buffer.from(id.padEnd(bytes, "."), "latin1").subarray(0, bytes);
}

function isSame(a: Fact, b: Fact, downtime: Downtime): boolean {
  return (
    a.id === b.id &&
    a.offset === b.offset &&
    a.topicId === b.topicId &&
    a.topic === b.topic &&
    a.timestampMs === b.timestampMs &&
    a.qos === b.qos &&
    a.retain === b.retain &&
    a.bytes === b.bytes &&
    downtime.expiriesOf(a).includes(b.expiresAtMs) &&
    a.sessionNumber === b.sessionNumber
  );
}

export class Ledger {
  readonly #world: World;
  /** The time for which the whole cluster was down. That time counts toward the expiry of stored messages. */
  downtime = new Downtime();
  /** The observed messages, indexed by position - 1. */
  readonly facts: Fact[] = [];
  readonly #byId = new Map<string, Fact>();
  readonly #nextOffset = new Map<number, number>();
  /** The newest position at the time of each topic's deletion, by topic id. */
  readonly #deleted = new Map<number, number>();
  /** When each topic's newest message was first observed, by topic id. */
  readonly #newestMs = new Map<number, number>();
  /** The ids of the topics that ended because retention had removed all their messages. */
  readonly #ended = new Set<number>();
  /** The next offset of each topic that ended, by name. */
  readonly #pastOffsets = new Map<string, number>();
  /** The names of all topics ever deleted, each with the newest position at the time of its last deletion. */
  readonly deletedNames = new Map<string, number>();
  /** The positions of retained messages by topic id, including empty ones. */
  readonly #retained = new Map<number, number[]>();
  readonly #refused = new Set<string>();
  /** The number of dead letters that each refused message has become, by its id. */
  readonly refusedLetters = new Map<string, number>();
  /** A cache of the retained messages. It is valid until a message is added or a topic is deleted. */
  #retainedNow: { readonly state: string; readonly last: ReadonlyMap<string, number> } = {
    state: "",
    last: new Map(),
  };
  /** The highest position that was acknowledged to any publisher. */
  acknowledgedThrough = 0;

  constructor(world: World) {
    this.#world = world;
  }

  get head(): number {
    return this.facts.length;
  }

  at(position: number): Fact | undefined {
    return this.facts[position - 1];
  }

  find(id: string): Fact | undefined {
    return this.#byId.get(id);
  }

  /** Returns whether a dead letter's payload was erased for a valid reason. If it came from another dead letter, any erasure is accepted. */
  #isErased(letter: StoredMessage): boolean {
    const isOfLetter = originsOf(letter).some(([topic]) => topic.startsWith("$dead/"));
    return letter.payload.length === 0 && (isOfLetter || isFromDeleted(letter, this.deletedNames));
  }

  /** Records that `who` has seen the message, and checks it against all earlier observations. */
  observe(who: string, message: StoredMessage): void {
    const fact = factOf(message);
    const letter = this.at(fact.position);
    if (letter !== undefined && this.#isErased(message)) {
      const isIt = isSame(letter, { ...fact, id: letter.id, bytes: letter.bytes }, this.downtime);
      this.#world.check(
        isIt,
        () => `${who} has ${describe(fact)}, where ${describe(letter)} was seen before`,
      );
      return;
    }
    // Check the bytes on every observation, because each may read a different copy.
    const isIntact =
      isOfMachine(message) ||
      Buffer.compare(message.payload, payloadOf(identityOf(message), fact.bytes)) === 0;
    this.#world.check(isIntact, () => `${who} has ${describe(fact)} with other bytes`);
    const known = this.at(fact.position);
    if (known !== undefined) {
      this.#world.check(
        isSame(known, fact, this.downtime),
        () => `${who} has ${describe(fact)}, where ${describe(known)} was seen before`,
      );
      return;
    }
    const { position, id, offset, topicId } = fact;
    const expected = this.#nextOffset.get(topicId) ?? this.#pastOffsets.get(fact.topic) ?? 0;
    const twice = this.#byId.get(id);
    this.#world.check(position === this.head + 1, () => `${who} has position ${position} after ${this.head}`);
    this.#world.check(offset === expected, () => `${who} has ${describe(fact)}, offset ${expected} was due`);
    this.#world.check(
      twice === undefined,
      () => `${who} has ${describe(fact)}, a second time after ${twice?.position}`,
    );
    this.#world.check(!this.#refused.has(id), () => `${who} has ${describe(fact)}, which was refused`);
    this.facts.push(fact);
    if (isLetterOfRefusal(message))
      this.refusedLetters.set(identityOf(message), 1 + (this.refusedLetters.get(identityOf(message)) ?? 0));
    this.#byId.set(id, fact);
    this.#nextOffset.set(topicId, offset + 1);
    this.#newestMs.set(topicId, this.#world.nowMs);
    if (fact.retain) this.#retained.set(topicId, [...(this.#retained.get(topicId) ?? []), position]);
  }

  /**
   * Returns the last position at which this message was still its topic's retained message. Returns Infinity if it
   * still is, and 0 if it never was.
   */
  retainedUntil({ position, topicId, retain, bytes }: Fact): number {
    if (!retain || bytes === 0) return 0;
    const next = this.#retained.get(topicId)?.find((other) => other > position);
    return Math.min(
      next === undefined ? Number.POSITIVE_INFINITY : next - 1,
      this.#deleted.get(topicId) ?? Number.POSITIVE_INFINITY,
    );
  }

  /** Checks and records an acknowledgement to a publisher. */
  acknowledged(ids: readonly string[], answer: Published): void {
    const { firstPosition, firstOffset, topic, count } = answer;
    this.#world.check(count === ids.length, () => `${count} messages acknowledged for ${ids.length}`);
    ids.forEach((id, i) => {
      const fact = this.at(firstPosition + i);
      const isThere = fact?.id === id && fact.offset === firstOffset + i && fact.topic === topic;
      this.#world.check(
        isThere,
        () =>
          `${id} is acknowledged at ${firstPosition + i}, where ${fact === undefined ? "nothing" : describe(fact)} is`,
      );
    });
    this.acknowledgedThrough = Math.max(this.acknowledgedThrough, firstPosition + count - 1);
  }

  /** Records messages that were refused, which must never appear in the stream. */
  refused(ids: readonly string[]): void {
    for (const id of ids) {
      this.#refused.add(id);
      this.#world.check(!this.#byId.has(id), () => `${id} is refused and in the stream`);
    }
  }

  deleted(topic: TopicRef): void {
    if (this.#deleted.has(topic.id)) return;
    this.#deleted.set(topic.id, this.head);
    this.deletedNames.set(topic.name, this.head);
  }

  /** Records that an empty topic was removed, and checks that it had no publish for at least `emptyMs`. */
  ended({ id, name }: TopicRef, emptyMs: number): void {
    if (this.#ended.has(id)) return;
    const quietMs = this.#world.nowMs - (this.#newestMs.get(id) ?? 0);
    this.#world.check(quietMs >= emptyMs, () => `${name} ends ${quietMs} ms after something was published`);
    this.#ended.add(id);
    this.#pastOffsets.set(name, this.#nextOffset.get(id) ?? 0);
  }

  hasEnded(topicId: number): boolean {
    return this.#ended.has(topicId);
  }

  isDeleted(topicId: number): boolean {
    return this.#deleted.has(topicId);
  }

  /** Returns whether delivery is optional, because the topic was deleted or the message may expire first. */
  mayStayAway({ topicId, expiresAtMs }: Fact): boolean {
    return expiresAtMs > 0 || this.isDeleted(topicId);
  }

  /** Returns the position of each topic's retained message, by topic name. Topics under `$clients/` and `$alarms/` are left out. */
  retained(): Map<string, number> {
    const state = `${this.head}/${this.#deleted.size}`;
    if (this.#retainedNow.state !== state) this.#retainedNow = { state, last: this.#lastRetained() };
    return new Map(this.#retainedNow.last);
  }

  #lastRetained(): Map<string, number> {
    const last = new Map<string, number>();
    for (const { topic, topicId, retain, bytes, position } of this.facts) {
      if (!retain || this.#deleted.has(topicId) || [CLIENTS, ALARMS].some((it) => topic.startsWith(it)))
        continue;
      if (bytes === 0) last.delete(topic);
      else last.set(topic, position);
    }
    return last;
  }
}

function describe({ id, position, offset, topic, topicId }: Fact): string {
  return `${id} at position ${position} (${topic}#${topicId}, offset ${offset})`;
}
