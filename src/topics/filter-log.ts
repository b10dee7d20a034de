/**
 * Records the changes to a large set of filters, so that each new version of the set need not be a copy. The
 * log only grows, so every earlier version can still be read. A version is the number of edits that it includes.
 */
import { EMPTY } from "../../common/lists.ts";
import type { FilterFootprint } from "../base/limits/limits.ts";
import { isWildcard } from "../base/topic-names/topic-name.ts";
import { TopicTrie } from "../base/topic-names/topic-trie.ts";
import { addCount, type Filter, FilterTally, footprintOf, partsOf } from "./filter.ts";

/** The addition, replacement or removal of one filter. */
export interface FilterEdit {
  /** The new filter, or `undefined` if it was removed. */
  readonly filter: Filter | undefined;
  /** The parts of the previous filter (see `partsOf`) that no filter of the set has any more. */
  readonly goneParts: readonly string[];
}

interface Entry extends FilterEdit {
  readonly name: string;
  /** The first version that includes this edit. */
  readonly version: number;
  /** The previous edit of the same filter. */
  readonly previous: Entry | undefined;
}

/** The set of filters from which a log starts. */
export interface LogBase {
  readonly key: string;
  readonly asked: readonly Filter[];
  readonly footprint: FilterFootprint;
  get(name: string): Filter | undefined;
  /** Returns the filters that match a topic, whether or not it is denied. */
  matching(topic: string): readonly Filter[];
}

/** A log is replaced once it and its base take this many times the memory of its newest version's filters. */
const WASTE_FACTOR = 4;
/** The memory of a filter beyond its text, in characters. */
const FILTER_WEIGHT = 64;
/** An entry takes as much memory as this many parts of a filter. A subscriber may have two logs. */
const PARTS_PER_ENTRY = 2;

let logs = 0;

export class FilterLog {
  /** A number that no other log in this process has. */
  readonly id = ++logs;
  readonly base: LogBase;
  /** The totals of the newest version. */
  readonly tally: FilterTally;
  /** What the base and the log keep in memory, which includes the filters that were removed. */
  footprint: FilterFootprint;
  readonly #entries: Entry[] = [];
  readonly #newest = new Map<string, Entry>();
  /** The number of narrowed filters in the newest version that have each part. */
  readonly #narrowedParts = new Map<string, number>();
  /**
   * The names of the logged filters that have wildcards or are narrowed. It covers the first `#indexed` entries,
   * and is brought up to date when a topic is matched.
   */
  readonly #wide = new TopicTrie<string>();
  #indexed = 0;
  #newestWeight = 0;
  #totalWeight: number;

  constructor(base: LogBase) {
    this.base = base;
    this.tally = new FilterTally(EMPTY);
    this.footprint = base.footprint;
    for (const filter of base.asked) this.#count(filter, 1);
    this.#totalWeight = this.#newestWeight;
  }

  get version(): number {
    return this.#entries.length;
  }

  /** Whether most of the memory is taken by filters that were removed or replaced. */
  get isWasteful(): boolean {
    return this.#totalWeight > WASTE_FACTOR * this.#newestWeight;
  }

  /** Sets the options of the filter `name`, or removes it if `filter` is `undefined`. */
  append(name: string, filter: Filter | undefined): void {
    const before = this.get(name, this.version);
    if (before !== undefined) this.#count(before, -1);
    if (filter !== undefined) this.#count(filter, 1);
    const isKept = (part: string): boolean => {
      const whole = part === name ? filter : this.get(part, this.version);
      return this.#narrowedParts.has(part) || (whole !== undefined && whole.within === undefined);
    };
    const goneParts = before === undefined ? EMPTY : partsOf(before).filter((part) => !isKept(part));
    const entry = { name, filter, goneParts, version: this.version + 1, previous: this.#newest.get(name) };
    this.#entries.push(entry);
    this.#newest.set(name, entry);
    const characters = filter === undefined ? name.length : charactersOf(filter);
    const added = footprintOf(filter === undefined ? EMPTY : [filter], characters);
    this.#totalWeight += FILTER_WEIGHT + characters;
    this.footprint = {
      filters: this.footprint.filters + added.filters,
      parts: this.footprint.parts + added.parts + PARTS_PER_ENTRY,
      wildcards: this.footprint.wildcards + added.wildcards,
      characters: this.footprint.characters + characters,
    };
  }

  get(name: string, version: number): Filter | undefined {
    let entry = this.#newest.get(name);
    while (entry !== undefined && entry.version > version) entry = entry.previous;
    return entry === undefined ? this.base.get(name) : entry.filter;
  }

  /** Returns the edits that lead from the version `from` to the version `to`. */
  between(from: number, to: number): readonly FilterEdit[] {
    return this.#entries.slice(from, to);
  }

  /** Returns the filters that may match a topic in a version. The result includes all that do. */
  candidates(topic: string, version: number): Filter[] {
    for (; this.#indexed < version; this.#indexed += 1) {
      const filter = this.#entries[this.#indexed]?.filter;
      if (filter !== undefined) for (const part of wideParts(filter)) this.#wide.add(part, filter.filter);
    }
    const names = this.#wide.match(topic).add(topic);
    for (const { filter } of this.base.matching(topic)) names.add(filter);
    return [...names].sort().flatMap((name) => this.get(name, version) ?? EMPTY);
  }

  #count(filter: Filter, sign: 1 | -1): void {
    this.tally.count(filter, sign);
    this.#newestWeight += sign * (FILTER_WEIGHT + charactersOf(filter));
    for (const part of filter.within ?? EMPTY) addCount(this.#narrowedParts, part, sign);
  }

  /** Returns the filters of a version, in no particular order. */
  all(version: number): Filter[] {
    const untouched = this.base.asked.filter(({ filter }) => !this.#newest.has(filter));
    return untouched.concat([...this.#newest.keys()].flatMap((name) => this.get(name, version) ?? EMPTY));
  }
}

/** Returns the parts of a filter that need a trie, because looking up a topic's name does not find them. */
export function wideParts({ filter, within }: Filter): readonly string[] {
  return within ?? (isWildcard(filter) ? [filter] : EMPTY);
}

function charactersOf({ filter, within = EMPTY }: Filter): number {
  return within.reduce((sum, part) => sum + part.length, filter.length);
}
