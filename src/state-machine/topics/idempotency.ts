import type { Published } from "../effects.js";
import { COSTS, keyCost } from "../footprint.js";
import type { Holdings } from "../holdings.js";
import type { RecordBatch } from "../records/record-batch.js";
import { recordKey } from "../records/records.js";
import { KeyQueues } from "./key-queues.js";
import { encodeIdempotency, type IdempotencyRecord } from "./topic-records.js";

/** Bounds the pause after a long silence; further keys expire with later envelopes. */
const EXPIRED_PER_ENVELOPE_MAX = 512;
const HOLES_WALKED_MAX = 256;

/** Holds the keys of delayed publishes and transactions, whose topics need not exist yet. Each is led by its topic's name, if it has one. */
export const NO_TOPIC_ID = 0;

type Answer = Omit<IdempotencyRecord, "topicId" | "key" | "digest" | "user" | "places"> &
  Pick<Published, "places">;

/**
 * All entries have one shape. V8 gives each copy of an object that adds a property a hidden class of its own, 300 bytes. And once a
 * field of a literal has held a large number, such as a due time, it boxes the small ones too, which it does not do in a declared field.
 */
class Entry implements IdempotencyRecord {
  readonly topicId: number;
  readonly key: string;
  readonly digest: string;
  readonly count: number;
  readonly firstPosition: number;
  readonly firstOffset: number;
  readonly timestampMs: number;
  readonly user: string;
  readonly places: string | undefined;

  constructor(record: IdempotencyRecord) {
    this.topicId = record.topicId;
    this.key = record.key;
    this.digest = record.digest;
    this.count = record.count;
    this.firstPosition = record.firstPosition;
    this.firstOffset = record.firstOffset;
    this.timestampMs = record.timestampMs;
    this.user = record.user;
    this.places = record.places;
  }
}

export class IdempotencyTable {
  readonly #keysMax: number;
  readonly #ageMs: number;
  /** Entries are numbered as they come, so that the lowest number is the oldest. */
  readonly #byNumber = new Map<number, Entry>();
  /** Topic id to key to number. */
  readonly #byTopic = new Map<number, Map<string, number>>();
  readonly #queues = new KeyQueues((number) => this.#byNumber.has(number));
  readonly #holdings: Holdings;
  #nextNumber = 1;
  #keyBytes = 0;
  /** No entry has a lower number. */
  #oldest = 1;
  /** Entries from here on are in no checkpoint yet. */
  #firstUnwritten = 1;
  /** Entries that are in a checkpoint and are gone since. */
  readonly #forgotten: number[] = [];

  constructor(keysMax: number, ageMs: number, holdings: Holdings) {
    this.#holdings = holdings;
    this.#keysMax = keysMax;
    this.#ageMs = ageMs;
  }

  get size(): number {
    return this.#byNumber.size;
  }

  /** See footprint.ts. */
  get memoryBytes(): number {
    return this.#keyBytes + COSTS.keysOfTopic * this.#byTopic.size + COSTS.keysOfUser * this.#queues.users;
  }

  /** Whether a new key takes the place of an old one. */
  get isFull(): boolean {
    return this.#byNumber.size >= this.#keysMax;
  }

  /** The number that the next entry gets; set once, before anything is loaded. */
  get nextNumber(): number {
    return this.#nextNumber;
  }

  set nextNumber(number: number) {
    this.#nextNumber = number;
    this.#oldest = number;
    this.#firstUnwritten = number;
  }

  /** The entry of a key, if it is not past its age at `nowMs`. */
  find(topicId: number, key: string, nowMs: number): IdempotencyRecord | undefined {
    const number = this.#byTopic.get(topicId)?.get(key);
    const entry = number === undefined ? undefined : this.#byNumber.get(number);
    return entry !== undefined && entry.timestampMs + this.#ageMs > nowMs ? entry : undefined;
  }

  /** Remembers the answer to a key that `find` did not find. */
  remember(topicId: number, key: string, digest: string, answer: Answer, user: string): void {
    const aged = this.#byTopic.get(topicId)?.get(key);
    if (aged !== undefined) this.#forget(aged);
    const { count, firstPosition, firstOffset, timestampMs } = answer;
    const places = answer.places !== undefined && answer.places.length > 1 ? answer.places.join() : undefined;
    const record = { topicId, key, digest, count, firstPosition, firstOffset, timestampMs, user, places };
    this.#add(this.#nextNumber, new Entry(record));
    this.#nextNumber += 1;
    while (this.#byNumber.size > this.#keysMax) this.#forget(this.#queues.takeSurplus());
  }

  /** Forgets entries past their age at `nowMs`, the oldest first. */
  expire(nowMs: number): void {
    for (let i = 0; i < EXPIRED_PER_ENVELOPE_MAX && this.#byNumber.size > 0; i += 1) {
      this.#skipHoles();
      const oldest = this.#byNumber.get(this.#oldest);
      if (oldest === undefined || oldest.timestampMs + this.#ageMs > nowMs) return;
      this.#forget(this.#oldest);
    }
  }

  hasKeysOf(topicId: number): boolean {
    return this.#byTopic.has(topicId);
  }

  forgetTopic(topicId: number): void {
    const numbers = this.#byTopic.get(topicId);
    if (numbers === undefined) return;
    for (const number of [...numbers.values()]) this.#forget(number);
  }

  /** About how many records `writeChanges` has to write. */
  get changedCount(): number {
    return this.#forgotten.length + this.#nextNumber - this.#firstUnwritten;
  }

  writeChanges(out: RecordBatch): void {
    out.drain(this.#forgotten, (number) => out.remove(recordKey("i", number)));
    this.#skipHoles();
    let number = Math.max(this.#firstUnwritten, this.#oldest);
    for (; number < this.#nextNumber && !out.isFull; number += 1) {
      const entry = this.#byNumber.get(number);
      if (entry !== undefined) writeEntry(out, number, entry);
    }
    this.#firstUnwritten = number;
  }

  writeAll(out: RecordBatch): void {
    for (const [number, entry] of this.#byNumber) writeEntry(out, number, entry);
  }

  /** Records must be loaded in the order of their numbers. */
  load(number: number, record: IdempotencyRecord): void {
    if (this.#byNumber.size === 0) this.#oldest = number;
    this.#add(number, new Entry(record));
  }

  #add(number: number, entry: Entry): void {
    this.#byNumber.set(number, entry);
    this.#queues.add(entry.user, number);
    this.#count(entry, 1);
    const ofTopic = this.#byTopic.get(entry.topicId);
    if (ofTopic === undefined) this.#byTopic.set(entry.topicId, new Map([[entry.key, number]]));
    else ofTopic.set(entry.key, number);
  }

  #count(entry: IdempotencyRecord, sign: 1 | -1): void {
    const bytes = sign * keyCost(entry);
    this.#keyBytes += bytes;
    this.#holdings.count(entry.user, sign).keyMemory += bytes;
  }

  /** A day of one user's forgotten keys may lie between two keys of another. The map has its entries in order, but is slow to give the first. */
  #skipHoles(): void {
    for (let walked = 0; walked < HOLES_WALKED_MAX; walked += 1) {
      if (this.#oldest >= this.#nextNumber || this.#byNumber.has(this.#oldest)) return;
      this.#oldest += 1;
    }
    this.#oldest = this.#byNumber.keys().next().value ?? this.#nextNumber;
  }

  #forget(number: number): void {
    const entry = this.#byNumber.get(number);
    if (entry === undefined) return;
    this.#byNumber.delete(number);
    this.#queues.forgot(entry.user);
    this.#count(entry, -1);
    const ofTopic = this.#byTopic.get(entry.topicId);
    ofTopic?.delete(entry.key);
    if (ofTopic?.size === 0) this.#byTopic.delete(entry.topicId);
    if (number < this.#firstUnwritten) this.#forgotten.push(number);
  }
}

function writeEntry(out: RecordBatch, number: number, entry: IdempotencyRecord): void {
  encodeIdempotency(out.writer, entry);
  out.put(recordKey("i", number));
}
