/**
 * Idempotency keys in the order of their age: all keys, those of a user, those of a topic. The lists are linked through the keys
 * themselves, so they take the same memory however the keys are spread. Arrays and maps grow as their items are replaced.
 */
import type { IdempotencyRecord } from "./topic-records.js";

/** Joined, because V8 keeps a concatenation as its parts. */
export function nameOf(topicId: number, key: string): string {
  return [topicId, key].join("/");
}

/**
 * All entries have one shape. V8 gives each copy of an object that adds a property a hidden class of its own, 300 bytes. And once a
 * field of a literal has held a large number, such as a due time, it boxes the small ones too, which it does not do in a declared field.
 */
export class KeyEntry implements IdempotencyRecord {
  /** Entries are numbered as they come, so that the lowest number is the oldest. */
  readonly number: number;
  /** Whether its record lies with the others of its user; see `idempotencyRecordKey`. */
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
    this.name = nameOf(record.topicId, record.key);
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

/** An entry can be in one list of each kind. */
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
