/**
 * Stores each idempotency key with its original result, so that a repeated request returns that result
 * without being applied again. Keys expire by the cluster's replicated clock. A full table evicts the oldest
 * key of the user with the most keys, identically on every node.
 */
import type { Published } from "../effects.ts";
import { COSTS, keyCost } from "../footprint.ts";
import type { Holdings } from "../holdings.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { KeyEntry, KeyList, keyEntryNameOf } from "./key-lists.ts";
import { KeyQueues } from "./key-queues.ts";
import { encodeIdempotency, type IdempotencyRecord, idempotencyRecordKey } from "./topic-records.ts";

/**
 * The maximum number of idempotency keys that expire per log entry, which bounds the work after a long idle
 * period. The rest expire with later entries.
 */
const EXPIRED_PER_ENVELOPE_MAX = 512;

/**
 * The placeholder topic id under which the idempotency keys of delayed publishes and transactions are stored.
 * Keys are normally stored under their topic's id, but these requests may name topics that do not exist yet.
 * To keep topics apart, a delayed publish prefixes its key with the topic's name.
 */
export const NO_TOPIC_ID = 0;

type OriginalResult = Omit<IdempotencyRecord, "topicId" | "key" | "digest" | "user" | "places"> &
  Pick<Published, "places">;

export class IdempotencyTable {
  /** The sequence number that the next stored idempotency key gets. */
  nextNumber = 1;
  readonly #keysMax: number;
  readonly #ageMs: number;
  readonly #holdings: Holdings;
  readonly #groupsRecords: () => boolean;
  readonly #byName = new Map<string, KeyEntry>();
  readonly #all = new KeyList("all");
  readonly #byTopic = new Map<number, KeyList>();
  readonly #queues = new KeyQueues();
  #keyBytes = 0;
  /**
   * The oldest idempotency key that has not been written to disk yet. The next checkpoint must write it and
   * all newer keys.
   */
  #unwritten: KeyEntry | undefined;
  /**
   * The storage keys of the idempotency records that were removed from memory. They are deleted from disk the
   * next time the state is saved.
   */
  readonly #forgotten: string[] = [];

  constructor(keysMax: number, ageMs: number, holdings: Holdings, groupsRecords: () => boolean) {
    this.#keysMax = keysMax;
    this.#ageMs = ageMs;
    this.#holdings = holdings;
    this.#groupsRecords = groupsRecords;
  }

  get size(): number {
    return this.#all.size;
  }

  /** The estimated memory use of all idempotency keys, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return this.#keyBytes + COSTS.keysOfTopic * this.#byTopic.size + COSTS.keysOfUser * this.#queues.users;
  }

  /** Whether the table is full, so that adding a key evicts an old one. */
  get isFull(): boolean {
    return this.size >= this.#keysMax;
  }

  /** Returns the stored result for an idempotency key, unless the key has expired at `nowMs`. */
  find(topicId: number, key: string, nowMs: number): IdempotencyRecord | undefined {
    const entry = this.#byName.get(keyEntryNameOf(topicId, key));
    return entry !== undefined && entry.timestampMs + this.#ageMs > nowMs ? entry : undefined;
  }

  /** Stores the result for a new idempotency key, evicting an old key if the table is full. */
  remember(topicId: number, key: string, digest: string, result: OriginalResult, user: string): void {
    const { count, firstPosition, firstOffset, timestampMs } = result;
    const places = result.places !== undefined && result.places.length > 1 ? result.places.join() : undefined;
    const record = { topicId, key, digest, count, firstPosition, firstOffset, timestampMs, user, places };
    const entry = new KeyEntry(this.nextNumber, user !== "" && this.#groupsRecords(), record);
    this.add(entry);
    this.#unwritten ??= entry;
    this.nextNumber += 1;
    while (this.size > this.#keysMax) this.#forget(this.#queues.takeSurplus());
  }

  /** Removes the keys that have expired at `nowMs`, oldest first. */
  expire(nowMs: number): void {
    for (let i = 0; i < EXPIRED_PER_ENVELOPE_MAX; i += 1) {
      const { oldest } = this.#all;
      if (oldest === undefined || oldest.timestampMs + this.#ageMs > nowMs) return;
      this.#forget(oldest);
    }
  }

  hasKeysOf(topicId: number): boolean {
    return this.#byTopic.has(topicId);
  }

  forgetTopic(topicId: number): void {
    const ofTopic = this.#byTopic.get(topicId);
    while (ofTopic?.oldest !== undefined) this.#forget(ofTopic.oldest);
  }

  /** The approximate number of records that `writeChanges` has to write. */
  get changedCount(): number {
    return this.#forgotten.length + this.nextNumber - this.#firstUnwritten;
  }

  writeChanges(out: RecordBatch): void {
    out.drain(this.#forgotten, (key) => out.remove(key));
    for (; this.#unwritten !== undefined && !out.isFull; this.#unwritten = this.#unwritten.newer)
      writeEntry(out, this.#unwritten);
  }

  writeAll(out: RecordBatch): void {
    for (const entry of this.#byName.values()) writeEntry(out, entry);
  }

  /**
   * Adds an idempotency key and the result of its request to the table. If a client reuses a key that has
   * expired, the old entry is replaced. Add keys oldest first (by `entry.number`), because they expire in the
   * order in which they were added.
   */
  add(entry: KeyEntry): void {
    this.#forget(this.#byName.get(entry.name));
    this.#byName.set(entry.name, entry);
    this.#all.add(entry);
    this.#queues.add(entry);
    const ofTopic = this.#byTopic.get(entry.topicId) ?? new KeyList("topic");
    if (ofTopic.size === 0) this.#byTopic.set(entry.topicId, ofTopic);
    ofTopic.add(entry);
    this.#count(entry, 1);
  }

  get #firstUnwritten(): number {
    return this.#unwritten?.number ?? this.nextNumber;
  }

  #count(entry: KeyEntry, sign: 1 | -1): void {
    const bytes = sign * keyCost(entry);
    this.#keyBytes += bytes;
    this.#holdings.count(entry.user, sign).keyMemory += bytes;
  }

  #forget(entry: KeyEntry | undefined): void {
    if (entry === undefined) return;
    if (entry.number < this.#firstUnwritten) this.#forgotten.push(idempotencyRecordKey(entry));
    else if (entry === this.#unwritten) this.#unwritten = entry.newer;
    this.#byName.delete(entry.name);
    this.#all.remove(entry);
    this.#queues.remove(entry);
    const ofTopic = this.#byTopic.get(entry.topicId);
    ofTopic?.remove(entry);
    if (ofTopic?.size === 0) this.#byTopic.delete(entry.topicId);
    this.#count(entry, -1);
  }
}

function writeEntry(out: RecordBatch, entry: KeyEntry): void {
  encodeIdempotency(out.writer, entry);
  out.put(idempotencyRecordKey(entry));
}
