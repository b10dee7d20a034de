/**
 * Finds the topics that match a filter such as `tele/+/alarm` without visiting every device, as a search by
 * prefix must.
 *
 * The shape of a filter says which of its levels are wildcards, so `tele/+/alarm` and `cmd/+/reset` have the
 * same one. For each shape in use, a hash table groups the topics by their other levels. A table is built on
 * first use, in one pass over the topics, and takes about 17 bytes for each topic with a fitting number of
 * levels. The tables are a cache: they are not replicated, and no result depends on which of them exist.
 */
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import type { TopicRef } from "../message.ts";

/** The maximum number of tables, which bounds the work of adding a topic. */
const TABLES_MAX = 16;
/**
 * A table is added only while the others together have fewer entries than `ENTRIES_PER_TOPIC` for each topic,
 * plus `ENTRIES_BASE`. This bounds their memory.
 */
const ENTRIES_PER_TOPIC = 2;
const ENTRIES_BASE = 16_384;
/**
 * When there is no room for a table, the least recently used one is replaced after one failed lookup for
 * every this many topics. Otherwise each lookup could cost a pass over all topics.
 */
const TOPICS_PER_MISS = 1_024;
/** A table is dropped after changes to a quarter of its entries, plus this many. */
const CHANGES_BASE = 256;

/** The topics that a `LevelIndex` covers. */
export interface IndexedTopics {
  size(): number;
  forEach(visit: (topic: TopicRef) => void): void;
  has(topic: TopicRef): boolean;
}

export class LevelIndex {
  readonly #topics: IndexedTopics;
  /** The tables by shape. The least recently used comes first. */
  readonly #tables = new Map<string, Table>();
  #misses = 0;

  constructor(topics: IndexedTopics) {
    this.#topics = topics;
  }

  /** Must be called for each topic that is added (`sign` is 1) or removed (`sign` is -1). */
  changed(topic: TopicRef, sign: 1 | -1): void {
    if (this.#tables.size === 0) return;
    for (const [shape, table] of this.#tables) if (!table.change(topic, sign)) this.#tables.delete(shape);
  }

  /**
   * Returns the topics that match a valid filter, in no particular order. A topic that was removed and added
   * again may be listed twice. Returns `null` if more than `looksMax` topics would have to be examined, or if
   * there is no room for the filter's table.
   */
  matching(filter: string, looksMax = Number.POSITIVE_INFINITY): TopicRef[] | null {
    const table = this.#tableOf(shapeOf(filter));
    const candidates = table?.candidates(filter, looksMax) ?? null;
    if (table === null || candidates === null) return null;
    return candidates.filter(
      (topic) => filterMatches(filter, topic.name) && (!table.hasRemoved || this.#topics.has(topic)),
    );
  }

  #tableOf(shape: string): Table | null {
    const table = this.#tables.get(shape) ?? (this.#makeRoom() ? new Table(shape, this.#topics) : null);
    this.#tables.delete(shape);
    if (table !== null) this.#tables.set(shape, table);
    return table;
  }

  #makeRoom(): boolean {
    if (this.#hasRoom()) return true;
    this.#misses += 1;
    if (this.#misses * TOPICS_PER_MISS < this.#topics.size()) return false;
    this.#misses = 0;
    for (const shape of this.#tables.keys()) if (!this.#hasRoom()) this.#tables.delete(shape);
    return true;
  }

  #hasRoom(): boolean {
    let entries = 0;
    for (const { size } of this.#tables.values()) entries += size;
    return this.#tables.size < TABLES_MAX && entries < ENTRIES_PER_TOPIC * this.#topics.size() + ENTRIES_BASE;
  }
}

/**
 * The hash table of one shape, with separate chaining in arrays. The entry of a removed topic stays, because
 * unlinking it would mean walking its chain. The table never grows: it is dropped after too many changes.
 */
class Table {
  size = 0;
  hasRemoved = false;
  readonly #shape: string;
  /** The entries, numbered from 1, so that 0 can end a chain. */
  readonly #entries: TopicRef[];
  readonly #next: Int32Array;
  readonly #heads: Int32Array;
  #changesLeft: number;

  constructor(shape: string, topics: IndexedTopics) {
    const fitting: TopicRef[] = [];
    const hashes: number[] = [];
    topics.forEach((topic) => {
      const hash = hashOf(shape, topic.name);
      if (hash === NO_FIT) return;
      fitting.push(topic);
      hashes.push(hash);
    });
    this.#shape = shape;
    this.#changesLeft = (fitting.length >>> 2) + CHANGES_BASE;
    const capacity = 1 + fitting.length + this.#changesLeft;
    this.#entries = new Array<TopicRef>(capacity);
    this.#next = new Int32Array(capacity);
    this.#heads = new Int32Array((fitting.length >>> 1) + CHANGES_BASE);
    for (let i = 0; i < fitting.length; i += 1) this.#link(fitting[i] as TopicRef, hashes[i] ?? 0);
  }

  /** Records an addition or a removal. Returns false if the table must be dropped instead. */
  change(topic: TopicRef, sign: 1 | -1): boolean {
    const hash = hashOf(this.#shape, topic.name);
    if (hash === NO_FIT) return true;
    if (this.#changesLeft === 0) return false;
    this.#changesLeft -= 1;
    if (sign === 1) this.#link(topic, hash);
    else this.hasRemoved = true;
    return true;
  }

  /** Returns the chain that holds the filter's matches, or `null` if it is longer than `lengthMax`. */
  candidates(filter: string, lengthMax: number): TopicRef[] | null {
    const chain: TopicRef[] = [];
    const head = this.#heads[hashOf(this.#shape, filter) % this.#heads.length] ?? 0;
    for (let at = head; at !== 0; at = this.#next[at] ?? 0)
      if (chain.push(this.#entries[at] as TopicRef) > lengthMax) return null;
    return chain;
  }

  #link(topic: TopicRef, hash: number): void {
    const bucket = hash % this.#heads.length;
    this.size += 1;
    this.#entries[this.size] = topic;
    this.#next[this.size] = this.#heads[bucket] ?? 0;
    this.#heads[bucket] = this.size;
  }
}

/** Returns a character for each level of a filter: the wildcard, or `=`. `tele/+/alarm/#` gives `=+=#`. */
function shapeOf(filter: string): string {
  return filter
    .split("/")
    .map((level) => (level === "+" || level === "#" ? level : "="))
    .join("");
}

const NO_FIT = -1;
const SLASH = 0x2f;
const FNV_OFFSET = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

/**
 * Hashes the levels of a name or filter that are not wildcards in `shape`, with FNV-1a. Returns `NO_FIT` if it
 * has too many or too few levels for the shape.
 */
function hashOf(shape: string, name: string): number {
  let hash = FNV_OFFSET;
  let at = 0;
  for (let depth = 0; depth < shape.length; depth += 1) {
    if (shape[depth] === "#") return hash >>> 2;
    if (at > name.length) return NO_FIT;
    const isHashed = shape[depth] === "=";
    for (; at < name.length && name.charCodeAt(at) !== SLASH; at += 1)
      if (isHashed) hash = Math.imul(hash ^ name.charCodeAt(at), FNV_PRIME);
    hash = Math.imul(hash ^ SLASH, FNV_PRIME);
    at += 1;
  }
  return at > name.length ? hash >>> 2 : NO_FIT;
}

/**
 * Returns whether a filter names a level after a wildcard, as `tele/+/alarm` does. The matches of such a
 * filter are scattered among the names with its prefix.
 */
export function hasLevelAfterWildcard(filter: string): boolean {
  return shapeOf(filter).includes("+=");
}
