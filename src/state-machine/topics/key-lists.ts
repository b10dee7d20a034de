/**
 * Lists of idempotency keys in order of age: all keys, a user's keys and a topic's keys. The links are stored
 * in the keys themselves, so each key costs a fixed amount of memory. Arrays and maps would build up unused
 * capacity as old keys are removed and new ones added.
 */
import type { IdempotencyRecord } from "./topic-records.ts";

/**
 * Returns the map key for a topic's idempotency key. It uses `join` to get a flat string, because V8 stores a
 * concatenation as its separate parts.
 */
export function keyEntryNameOf(topicId: number, key: string): string {
  return [topicId, key].join("/");
}

/**
 * An idempotency key, with the result of its original request and its linked-list pointers. It is a class
 * because plain objects would use more memory in V8:
 *
 * - Copying an object and adding a property gives each copy its own hidden class, which costs 300 bytes.
 * - Once a field of an object literal has held a large number, such as a timestamp, even small numbers in
 *   that field are allocated on the heap.
 */
export class KeyEntry implements IdempotencyRecord {
  /** The idempotency key's sequence number. Keys are numbered in the order in which they were stored. */
  readonly number: number;
  /**
   * Whether this idempotency key is stored on disk in the newer layout, which keeps the keys of one user next
   * to each other. See `idempotencyRecordKey`.
   */
  readonly isGrouped: boolean;
  readonly name: string;
  readonly topicId: number;
  readonly digest: string;
  readonly count: number;
  readonly firstPosition: number;
  readonly firstOffset: number;
  readonly timestampMs: number;
  readonly user: string;
  readonly places: string | undefined;
  older: KeyEntry | undefined;
  newer: KeyEntry | undefined;
  olderOfUser: KeyEntry | undefined;
  newerOfUser: KeyEntry | undefined;
  olderOfTopic: KeyEntry | undefined;
  newerOfTopic: KeyEntry | undefined;

  constructor(number: number, isGrouped: boolean, record: IdempotencyRecord) {
    this.number = number;
    this.isGrouped = isGrouped;
    this.name = keyEntryNameOf(record.topicId, record.key);
    this.topicId = record.topicId;
    this.digest = record.digest;
    this.count = record.count;
    this.firstPosition = record.firstPosition;
    this.firstOffset = record.firstOffset;
    this.timestampMs = record.timestampMs;
    this.user = record.user;
    this.places = record.places;
  }

  get key(): string {
    return this.name.slice(this.name.indexOf("/") + 1);
  }
}

const LINKS = {
  all: { older: "older", newer: "newer" },
  user: { older: "olderOfUser", newer: "newerOfUser" },
  topic: { older: "olderOfTopic", newer: "newerOfTopic" },
} as const;

/**
 * A doubly linked list of idempotency keys, oldest first. An entry can be in one list of each kind (all,
 * user, topic) at a time.
 */
export class KeyList {
  readonly #links: (typeof LINKS)[keyof typeof LINKS];
  oldest: KeyEntry | undefined;
  #newest: KeyEntry | undefined;
  size = 0;

  constructor(kind: keyof typeof LINKS) {
    this.#links = LINKS[kind];
  }

  add(entry: KeyEntry): void {
    entry[this.#links.older] = this.#newest;
    if (this.#newest === undefined) this.oldest = entry;
    else this.#newest[this.#links.newer] = entry;
    this.#newest = entry;
    this.size += 1;
  }

  remove(entry: KeyEntry): void {
    const { older, newer } = this.#links;
    const before = entry[older];
    const after = entry[newer];
    if (before === undefined) this.oldest = after;
    else before[newer] = after;
    if (after === undefined) this.#newest = before;
    else after[older] = before;
    entry[older] = undefined;
    entry[newer] = undefined;
    this.size -= 1;
  }
}
