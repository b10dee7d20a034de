/**
 * The retained message of each topic: the last one in log order (MQTT 3.1.1, 3.3.1.3), until another takes its place or an
 * empty payload deletes it. An expired one is left out of answers, and goes when its room is needed.
 */

import { TopicTrie } from "../../base/topic-names/topic-trie.js";
import { type Due, DueTimes } from "../due-times.js";
import { bodyBytes, type StoredMessage } from "../effects.js";
import { retainedCost, retainedOutside, type Sized, treeCostMax } from "../footprint.js";
import type { Holdings } from "../holdings.js";
import type { RecordBatch } from "../records/record-batch.js";
import { recordKey } from "../records/records.js";
import { RetainedMessage } from "./retained-message.js";
import { encodeRetained } from "./topic-records.js";
import { TopicTree } from "./topic-tree.js";

/** A look-up in a trie of filters takes about as long as so many steps in the tree of topics. */
const STEPS_PER_MATCH = 8;

/** The expiry of a message, which may have been replaced by then. */
interface Expiring extends Due {
  /** The message's position. */
  readonly number: number;
  readonly topicId: number;
}

/** When more than one message in this many matches, filtering all in order is cheaper than sorting the matches. */
const SORTED_SHARE = 8;

/** No user is at its fair share below this part of a ceiling. */
const CROWDED_SHARE = 0.8;
/** Bounds the pause of one envelope. */
const EXPIRED_PER_ENVELOPE_MAX = 4_096;

export interface RetainedCeiling {
  readonly messages: number;
  readonly bytes: number;
}

export class RetainedMessages {
  readonly #ceiling: () => RetainedCeiling;
  readonly #onGone: (message: StoredMessage) => void;
  readonly #holdings: Holdings;
  /** By topic id. A new message is always inserted last, so iteration is in position order. */
  readonly #byTopic = new Map<number, RetainedMessage>();
  /** The topics that have a retained message. */
  readonly #topics = new TopicTree();
  #bytes = 0;
  #memoryBytes = 0;
  #outsideBytes = 0;
  readonly #expiring = new DueTimes<Expiring>();
  readonly #changed = new Set<number>();
  readonly #watchers = new Set<(message: StoredMessage) => void>();

  /** `ceiling` is a function because it depends on the behaviour. `onGone` is called for each replaced or deleted message. */
  constructor(ceiling: () => RetainedCeiling, onGone: (message: StoredMessage) => void, holdings: Holdings) {
    this.#holdings = holdings;
    this.#ceiling = ceiling;
    this.#onGone = onGone;
  }

  get ceiling(): RetainedCeiling {
    return this.#ceiling();
  }

  /** Also true if the message that would have expired was replaced. */
  mayHaveExpired(nowMs: number): boolean {
    const dueMs = this.#expiring.nextMs();
    return dueMs !== 0 && dueMs <= nowMs;
  }

  /** Includes expired messages. */
  get count(): number {
    return this.#byTopic.size;
  }

  /** Bytes of payloads and properties. */
  get bytes(): number {
    return this.#bytes;
  }

  /** See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes + this.#topics.memoryBytes;
  }

  /** The part of `memoryBytes` that lies outside the heap. */
  get outsideBytes(): number {
    return this.#outsideBytes;
  }

  /** About the most that retaining the message adds to `chargedBytesOf`. `topicId` is missing for a topic that does not exist yet. */
  growthBy(topicId: number | undefined, name: string, message: Sized): number {
    if (message.payload.byteLength === 0) return 0;
    const present = topicId === undefined ? undefined : this.#byTopic.get(topicId);
    if (present === undefined) return retainedCost(message) + retainedOutside(message) + treeCostMax(name);
    const { sized } = present;
    return Math.max(
      0,
      retainedCost(message) + retainedOutside(message) - retainedCost(sized) - retainedOutside(sized),
    );
  }

  /** The payload and properties of the topic's message, expired or not; 0 for none. */
  bytesOf(topicId: number): number {
    const sized = this.#byTopic.get(topicId)?.sized;
    return sized === undefined ? 0 : sized.payload.byteLength + sized.properties.byteLength;
  }

  has(topicId: number, nowMs: number): boolean {
    const message = this.#byTopic.get(topicId);
    return message !== undefined && isAlive(message, nowMs);
  }

  /**
   * Deletes expired messages, earliest expiry first, until the new one fits; returns whether it does. `nowMs` is the log's time, so
   * every node deletes the same messages.
   */
  makeRoom(
    topicId: number | undefined,
    message: Pick<StoredMessage, "payload" | "properties">,
    nowMs: number,
  ): boolean {
    while (!this.#fits(topicId, message)) if (!this.#deleteExpired(nowMs)) return false;
    return true;
  }

  /** `makeRoom` for several messages, which add at most `more`. */
  makeRoomFor(more: RetainedCeiling, nowMs: number): boolean {
    const { messages, bytes } = this.#ceiling();
    while (this.count + more.messages > messages || this.#bytes + more.bytes > bytes)
      if (!this.#deleteExpired(nowMs)) return false;
    return true;
  }

  /** Deletes expired messages near a ceiling, so that fair shares are judged by the live ones. */
  expire(nowMs: number): void {
    if (!this.mayHaveExpired(nowMs)) return;
    const { messages, bytes } = this.#ceiling();
    if (this.count < CROWDED_SHARE * messages && this.#bytes < CROWDED_SHARE * bytes) return;
    for (let i = 0; i < EXPIRED_PER_ENVELOPE_MAX; i += 1) if (!this.#deleteExpired(nowMs)) return;
  }

  /** A replacement that is no larger than the present message always fits. */
  #fits(topicId: number | undefined, message: Pick<StoredMessage, "payload" | "properties">): boolean {
    if (message.payload.byteLength === 0) return true;
    const bytes = bodyBytes(message);
    const ceiling = this.#ceiling();
    const present = topicId === undefined ? undefined : this.#byTopic.get(topicId);
    if (present === undefined) {
      return this.#byTopic.size < ceiling.messages && this.#bytes + bytes <= ceiling.bytes;
    }
    const { payload, properties } = present.sized;
    const presentBytes = payload.byteLength + properties.byteLength;
    return bytes <= presentBytes || this.#bytes - presentBytes + bytes <= ceiling.bytes;
  }

  /**
   * Takes the place of the topic's retained message; an empty payload deletes it. Payload and properties are copied. `publisher` is the number of
   * the client that published it, or 0.
   */
  set(message: StoredMessage, publisher: number, user: string): void {
    const { id } = message.topic;
    if (message.payload.byteLength === 0) {
      this.delete(id);
      return;
    }
    if (this.#drop(id) === undefined) this.#topics.add(message.topic);
    this.#add(new RetainedMessage(message.topic, message, user, publisher));
    this.#changed.add(id);
  }

  /** Gives each message that expires the expiry that `expiryOf` returns, which may be neither later nor 0. */
  changeExpiries(expiryOf: (message: StoredMessage) => number): void {
    for (const [topicId, message] of this.#byTopic) {
      const expiresAtMs = message.expiresAtMs && expiryOf(message);
      if (expiresAtMs === message.expiresAtMs) continue;
      message.expiresAtMs = expiresAtMs;
      this.#expiring.changed(expiringOf(message));
      this.#changed.add(topicId);
    }
    this.#expiring.tidy(this.#allExpiring(), this.#byTopic.size);
  }

  delete(topicId: number): void {
    const present = this.#drop(topicId);
    if (present === undefined) return;
    this.#topics.remove(present.topic.name);
    this.#changed.add(topicId);
  }

  /** The topic's retained message, unless there is none or it is expired. */
  get(topicId: number, nowMs: number): StoredMessage | undefined {
    const message = this.#byTopic.get(topicId);
    return message !== undefined && isAlive(message, nowMs) ? message.plain() : undefined;
  }

  /** The unexpired messages that match one of the filters, in position order. Their payloads are getters, so a long list copies none. */
  matching(filters: readonly string[], nowMs: number): StoredMessage[] {
    const ids = this.#idsMatching(filters);
    const isMost = ids.size > this.#byTopic.size / SORTED_SHARE;
    const found = isMost
      ? [...this.#byTopic.values()].filter(({ topic }) => ids.has(topic.id))
      : [...ids].flatMap((id) => this.#byTopic.get(id) ?? []).sort((a, b) => a.position - b.position);
    return found.filter((message) => isAlive(message, nowMs));
  }

  /** Each of 50,000 filters such as `+/+/x` walks the whole tree. Once that shows, each topic is tried on the remaining filters instead. */
  #idsMatching(filters: readonly string[]): Set<number> {
    const ids = new Set<number>();
    const remaining = new TopicTrie<true>();
    let stepsLeft = STEPS_PER_MATCH * (this.#byTopic.size + filters.length);
    for (const filter of filters) {
      if (stepsLeft > 0) stepsLeft -= this.#topics.find(filter, ids);
      else remaining.add(filter, true);
    }
    if (remaining.isEmpty) return ids;
    for (const { topic } of this.#byTopic.values())
      if (remaining.match(topic.name).size > 0) ids.add(topic.id);
    return ids;
  }

  /** Reports each message that is replaced or deleted, until the returned function is called. */
  watch(onGone: (message: StoredMessage) => void): () => void {
    this.#watchers.add(onGone);
    return () => void this.#watchers.delete(onGone);
  }

  /** About how many records `writeChanges` has to write. */
  get changedCount(): number {
    return this.#changed.size;
  }

  writeChanges(out: RecordBatch): void {
    for (const topicId of this.#changed) {
      if (out.isFull) return;
      this.#changed.delete(topicId);
      const message = this.#byTopic.get(topicId);
      if (message === undefined) out.remove(recordKey("r", topicId));
      else writeRetained(out, message);
    }
  }

  writeAll(out: RecordBatch): void {
    for (const message of this.#byTopic.values()) writeRetained(out, message);
  }

  /** Messages must be loaded in position order. */
  load(message: RetainedMessage): void {
    this.#topics.add(message.topic);
    this.#add(message);
  }

  #count({ sized, user }: RetainedMessage, sign: 1 | -1): void {
    const bytes = sign * (sized.payload.byteLength + sized.properties.byteLength);
    const memoryBytes = sign * retainedCost(sized);
    const outsideBytes = sign * retainedOutside(sized);
    this.#bytes += bytes;
    this.#memoryBytes += memoryBytes;
    this.#outsideBytes += outsideBytes;
    const holding = this.#holdings.count(user, sign);
    holding.retained += sign;
    holding.retainedBytes += bytes;
    holding.retainedMemory += memoryBytes;
    holding.outsideBytes += outsideBytes;
  }

  #add(message: RetainedMessage): void {
    this.#byTopic.set(message.topic.id, message);
    this.#count(message, 1);
    if (message.expiresAtMs === 0) return;
    this.#expiring.changed(expiringOf(message));
    this.#expiring.tidy(this.#allExpiring(), this.#byTopic.size);
  }

  /** Deletes the message that expired first; false when none has expired. */
  #deleteExpired(nowMs: number): boolean {
    for (let due = this.#expiring.take(nowMs); due !== undefined; due = this.#expiring.take(nowMs)) {
      const { topicId, number } = due;
      if (this.#byTopic.get(topicId)?.position !== number) continue;
      this.delete(topicId);
      return true;
    }
    return false;
  }

  *#allExpiring(): Iterable<Expiring> {
    for (const message of this.#byTopic.values()) if (message.expiresAtMs !== 0) yield expiringOf(message);
  }

  /** Leaves the name in the tree, where a replacement needs it. */
  #drop(topicId: number): RetainedMessage | undefined {
    const present = this.#byTopic.get(topicId);
    if (present === undefined) return undefined;
    this.#byTopic.delete(topicId);
    this.#count(present, -1);
    this.#onGone(present);
    for (const onGone of this.#watchers) onGone(present);
    return present;
  }
}

function expiringOf({ position, expiresAtMs, topic }: StoredMessage): Expiring {
  return { number: position, dueMs: expiresAtMs, topicId: topic.id };
}

export function isAlive(message: StoredMessage, nowMs: number): boolean {
  return message.expiresAtMs === 0 || message.expiresAtMs > nowMs;
}

function writeRetained(out: RecordBatch, message: RetainedMessage): void {
  encodeRetained(out.writer, message);
  out.put(recordKey("r", message.topic.id));
}
