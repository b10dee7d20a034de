/**
 * Holds each topic's retained message, which is the last one in log order (MQTT 3.1.1, 3.3.1.3). It stays
 * until another replaces it or an empty payload deletes it. An expired message is hidden from queries, and
 * deleted when its space is needed.
 */

import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import { type Due, DueTimes } from "../due-times.ts";
import { publisherCost, retainedCost, retainedOutside, type Sized, treeCostMax } from "../footprint.ts";
import type { Holdings } from "../holdings.ts";
import { bodyBytes, type StoredMessage, type TopicRef } from "../message.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { recordKey } from "../records/records.ts";
import { RetainedMessage } from "./retained-message.ts";
import { encodeRetained } from "./topic-records.ts";
import { TopicTree } from "./topic-tree.ts";

/**
 * The estimated cost of testing one topic against a set of filters, measured in steps through the topic tree.
 *
 * Retained messages are normally found by searching that tree once per filter, which can be slow with many
 * filters. When the search has cost as much as testing every topic would, it switches to doing that.
 */
const STEPS_PER_MATCH = 8;

/**
 * A heap entry for the expiry of a retained message. The message may have been replaced by the time the entry
 * is due.
 */
interface Expiring extends Due {
  /** The stream position of the retained message. */
  readonly number: number;
  readonly topicId: number;
}

/**
 * Decides how the retained messages that match a query are put in order. If more than 1/8 of all retained
 * messages match, filtering the full list, which is already in order, is cheaper than sorting the matches.
 */
const FULL_SCAN_DIVISOR = 8;

/**
 * Expired retained messages are deleted promptly once all retained messages together reach this fraction of
 * their count or byte limit. Per-user quotas start to apply at that point, and expired messages should not
 * count against them. Below it, they are deleted only when their space is needed.
 */
const EAGER_EXPIRY_RATIO = 0.8;
/**
 * The maximum number of expired retained messages deleted per log entry, which bounds how long the entry
 * blocks the event loop.
 */
const EXPIRED_PER_ENVELOPE_MAX = 4_096;

export interface RetainedLimits {
  readonly messages: number;
  readonly bytes: number;
}

/** A topic's retained message was set, replaced or deleted, or got another expiry. */
export interface RetainedChange {
  readonly name: string;
  readonly before: StoredMessage | undefined;
  readonly after: StoredMessage | undefined;
  /** The memory that `before` takes. */
  readonly replacedBytes: number;
}

export class RetainedMessages {
  readonly #ceiling: () => RetainedLimits;
  readonly #onGone: (message: StoredMessage) => void;
  readonly #holdings: Holdings;
  /**
   * The retained messages, keyed by topic id. A new message is always inserted last, so iteration is in
   * position order.
   */
  readonly #byTopic = new Map<number, RetainedMessage>();
  /** The topics that have a retained message. */
  readonly #topics = new TopicTree();
  #bytes = 0;
  #memoryBytes = 0;
  #outsideBytes = 0;
  readonly #expiring = new DueTimes<Expiring>();
  readonly #changed = new Set<number>();
  readonly #watchers = new Set<(change: RetainedChange) => void>();

  /**
   * `ceiling` returns the current limits on the number and total size of retained messages, which depend on
   * the cluster version. `onGone` is called for each retained message that is replaced or deleted. `holdings`
   * receives each user's usage.
   */
  constructor(ceiling: () => RetainedLimits, onGone: (message: StoredMessage) => void, holdings: Holdings) {
    this.#holdings = holdings;
    this.#ceiling = ceiling;
    this.#onGone = onGone;
  }

  get ceiling(): RetainedLimits {
    return this.#ceiling();
  }

  /**
   * Returns whether the expiry time of any retained message has passed by `nowMs`. It can be a false
   * positive, because the expiry time of a replaced message stays in the timer heap.
   */
  mayHaveExpired(nowMs: number): boolean {
    const dueMs = this.#expiring.nextMs();
    return dueMs !== 0 && dueMs <= nowMs;
  }

  /** The number of retained messages, including expired ones that are not deleted yet. */
  get count(): number {
    return this.#byTopic.size;
  }

  /** The total size of the payloads and properties of all retained messages. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The estimated memory use of all retained messages, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes + this.#topics.memoryBytes;
  }

  /** The part of `memoryBytes` that is allocated outside the V8 heap. */
  get outsideBytes(): number {
    return this.#outsideBytes;
  }

  /**
   * Returns roughly the most memory that retaining `message` on the topic `name` can add, in bytes. It
   * includes the copy that is made when the state is saved (see `chargedBytesOf`). `topicId` is `undefined`
   * if the topic does not exist yet.
   */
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

  /**
   * Returns the size of the payload and properties of a topic's retained message, even if it has expired, or
   * 0 if there is none.
   */
  bytesOf(topicId: number): number {
    const sized = this.#byTopic.get(topicId)?.sized;
    return sized === undefined ? 0 : sized.payload.byteLength + sized.properties.byteLength;
  }

  has(topicId: number, nowMs: number): boolean {
    const message = this.#byTopic.get(topicId);
    return message !== undefined && isAlive(message, nowMs);
  }

  /**
   * Deletes expired retained messages, earliest expiry first, until `message` fits within the limits on
   * retained messages. Returns whether it fits. `nowMs` must come from the cluster's replicated clock, so
   * that every node deletes the same messages.
   */
  ensureCapacity(
    topicId: number | undefined,
    message: Pick<StoredMessage, "payload" | "properties">,
    nowMs: number,
  ): boolean {
    while (!this.#fits(topicId, message)) if (!this.#deleteExpired(nowMs)) return false;
    return true;
  }

  /**
   * Deletes expired messages until the additional messages and bytes in `more` fit within the limits. Returns
   * whether they fit.
   */
  ensureCapacityFor(more: RetainedLimits, nowMs: number): boolean {
    const { messages, bytes } = this.#ceiling();
    while (this.count + more.messages > messages || this.#bytes + more.bytes > bytes)
      if (!this.#deleteExpired(nowMs)) return false;
    return true;
  }

  /**
   * Deletes expired messages when usage is near a limit, so that user quotas count only unexpired messages.
   */
  expire(nowMs: number): void {
    if (!this.mayHaveExpired(nowMs)) return;
    const { messages, bytes } = this.#ceiling();
    if (this.count < EAGER_EXPIRY_RATIO * messages && this.#bytes < EAGER_EXPIRY_RATIO * bytes) return;
    for (let i = 0; i < EXPIRED_PER_ENVELOPE_MAX; i += 1) if (!this.#deleteExpired(nowMs)) return;
  }

  /**
   * Returns whether retaining a message stays within the limits. A replacement that is no larger than the
   * current message always does.
   */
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
   * Replaces a topic's retained message, or deletes it if the payload is empty. The payload and properties
   * are copied. `sessionNumber` is the publishing client's number (`clientNumberOf`), or 0.
   */
  set(message: StoredMessage, sessionNumber: number, user: string): void {
    const { id } = message.topic;
    if (message.payload.byteLength === 0) {
      this.delete(id);
      return;
    }
    const before = this.#drop(id);
    const after = new RetainedMessage(message.topic, message, user, sessionNumber);
    if (before === undefined) this.#topics.add(message.topic);
    this.#add(after);
    this.#noteChange(message.topic, before, after);
  }

  /**
   * Sets the expiry of each expiring message to the result of `expiryOf`, which must not be 0 or later than
   * the current expiry.
   */
  changeExpiries(expiryOf: (message: StoredMessage) => number): void {
    for (const message of this.#byTopic.values()) {
      const expiresAtMs = message.expiresAtMs && expiryOf(message);
      if (expiresAtMs === message.expiresAtMs) continue;
      message.expiresAtMs = expiresAtMs;
      this.#expiring.changed(expiringOf(message));
      this.#noteChange(message.topic, undefined, message);
    }
    this.#expiring.tidy(this.#allExpiring(), this.#byTopic.size);
  }

  delete(topicId: number): void {
    const present = this.#drop(topicId);
    if (present === undefined) return;
    this.#topics.remove(present.topic.name);
    this.#noteChange(present.topic, present, undefined);
  }

  /** The topic's retained message, unless there is none or it is expired. */
  get(topicId: number, nowMs: number): StoredMessage | undefined {
    const message = this.#byTopic.get(topicId);
    return message !== undefined && isAlive(message, nowMs) ? message.plain() : undefined;
  }

  /**
   * Returns the unexpired retained messages that match any of the filters, in position order. Their payloads
   * are getters, so building a long list copies none.
   */
  matching(filters: readonly string[], nowMs: number): StoredMessage[] {
    const ids = this.#idsMatching(filters);
    const isMost = ids.size > this.#byTopic.size / FULL_SCAN_DIVISOR;
    const found = isMost
      ? [...this.#byTopic.values()].filter(({ topic }) => ids.has(topic.id))
      : [...ids].flatMap((id) => this.#byTopic.get(id) ?? []).sort((a, b) => a.position - b.position);
    return found.filter((message) => isAlive(message, nowMs));
  }

  /**
   * Returns the ids of the topics that have a retained message and match any of the filters. It starts by
   * searching the topic tree once per filter. That can be slow: a filter may visit the whole tree, and there may
   * be 50,000 such filters. After too many steps, it instead tests each topic once against all remaining
   * filters.
   */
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

  /** Calls `listener` with each change, in the middle of its command. Returns a function that removes it. */
  watch(listener: (change: RetainedChange) => void): () => void {
    this.#watchers.add(listener);
    return () => void this.#watchers.delete(listener);
  }

  /** The approximate number of records that `writeChanges` has to write. */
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

  /** Registers a retained message that was loaded from storage. Messages must be loaded in position order. */
  load(message: RetainedMessage): void {
    this.#topics.add(message.topic);
    this.#add(message);
  }

  #noteChange({ id, name }: TopicRef, before?: RetainedMessage, after?: RetainedMessage): void {
    this.#changed.add(id);
    if (this.#watchers.size === 0) return;
    const replacedBytes = before ? retainedCost(before.sized) + retainedOutside(before.sized) : 0;
    for (const listener of this.#watchers) listener({ name, before, after, replacedBytes });
  }

  #count({ sized, user, publisher }: RetainedMessage, sign: 1 | -1): void {
    const bytes = sign * (sized.payload.byteLength + sized.properties.byteLength);
    const memoryBytes = sign * (retainedCost(sized) + publisherCost(publisher));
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

  /**
   * Removes and returns a topic's retained message. The topic is left in the index of topics with retained
   * messages (`#topics`), because the caller may be about to store a new message for it.
   */
  #drop(topicId: number): RetainedMessage | undefined {
    const present = this.#byTopic.get(topicId);
    if (present === undefined) return undefined;
    this.#byTopic.delete(topicId);
    this.#count(present, -1);
    this.#onGone(present);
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
