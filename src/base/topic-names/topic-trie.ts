/**
 * Finds all filters that match a name, in time proportional to the name's depth. Exact filters are in a map;
 * wildcard filters form a tree by level, which branches only where two filters differ, so it has no more
 * branches than filters. A test compares it with `filterMatches`.
 */
import { type Held, valuesOf, withoutValue, withValue } from "./small-set.js";
import { filterMatches, isWildcard } from "./topic-name.js";

/** A trie leaf: one filter whose remaining levels are not shared with any other filter. */
class Leaf<Value> {
  readonly filter: string;
  held: Held<Value>;

  constructor(filter: string, held: Held<Value>) {
    this.filter = filter;
    this.held = held;
  }
}

type Slot<Value> = Branch<Value> | Leaf<Value>;

class Branch<Value> {
  /**
   * The compressed path: the levels that all filters in this branch have in common after the level that leads
   * to it. Each level ends with a slash.
   */
  stem = "";
  /** The children for literal levels, keyed by level name. */
  #named: Map<string, Slot<Value>> | null = null;
  #any: Slot<Value> | undefined;
  /** Values of the filters that end here. */
  here: Held<Value>;
  /** Values of the filters that end with `#`, which matches this level too (MQTT 3.1.1, 4.7.1.2). */
  below: Held<Value>;

  get isEmpty(): boolean {
    const { here, below } = this;
    return this.#named === null && this.#any === undefined && here === undefined && below === undefined;
  }

  /**
   * Returns the node that should replace this branch: its only child, with the stems merged, if the branch
   * holds nothing else. Otherwise returns the branch itself.
   */
  collapsed(): Slot<Value> {
    const children = (this.#named?.size ?? 0) + Number(this.#any !== undefined);
    if (children !== 1 || this.here !== undefined || this.below !== undefined) return this;
    const [level = "+"] = this.#named?.keys() ?? [];
    const child = this.child(level) ?? this;
    if (child instanceof Branch) child.stem = [this.stem, level, "/", child.stem].join("");
    return child;
  }

  /** The child for `+`. */
  get any(): Slot<Value> | undefined {
    return this.#any;
  }

  /** The child for a literal level. */
  named(level: string): Slot<Value> | undefined {
    return this.#named?.get(level);
  }

  child(level: string): Slot<Value> | undefined {
    return level === "+" ? this.#any : this.named(level);
  }

  put(level: string, slot: Slot<Value>): void {
    if (level === "+") {
      this.#any = slot;
      return;
    }
    this.#named ??= new Map();
    this.#named.set(level, slot);
  }

  drop(level: string): void {
    if (level === "+") this.#any = undefined;
    else if (this.#named?.size === 1) this.#named = null;
    else this.#named?.delete(level);
  }
}

export class TopicTrie<Value extends NonNullable<unknown>> {
  readonly #exact = new Map<string, Held<Value>>();
  readonly #root = new Branch<Value>();

  /** Adds a value under a valid filter. Adding the same pair again has no effect. */
  add(filter: string, value: Value): void {
    if (isWildcard(filter)) insertFilter(this.#root, filter, value);
    else {
      const held = this.#exact.get(filter);
      const now = withValue(held, value);
      if (now !== held) this.#exact.set(filter, now);
    }
  }

  /** Removes the value from the filter and prunes empty branches. */
  remove(filter: string, value: Value): void {
    if (isWildcard(filter)) {
      removeFilter(this.#root, filter, 0, value);
      return;
    }
    const held = this.#exact.get(filter);
    const left = withoutValue(held, value);
    if (left === undefined) this.#exact.delete(filter);
    else if (left !== held) this.#exact.set(filter, left);
  }

  /** The values of all filters that match the name, each once. */
  match(name: string): Set<Value> {
    const found = new Set<Value>();
    collect(this.#exact.get(name), found);
    visit(this.#root, name, 0, found);
    return found;
  }

  get isEmpty(): boolean {
    return this.#exact.size === 0 && this.#root.isEmpty;
  }
}

function collect<Value>(held: Held<Value>, found: Set<Value>): void {
  if (held !== undefined) for (const value of valuesOf(held)) found.add(value);
}

/**
 * Returns the end index of the topic level that starts at `at`. Callers pass `text.length + 1` when they are
 * past the last level.
 */
function levelEnd(text: string, at: number): number {
  const end = text.indexOf("/", at);
  return end === -1 ? text.length : end;
}

function insertFilter<Value>(root: Branch<Value>, filter: string, value: Value): void {
  let branch = root;
  for (let at = 0; at <= filter.length; ) {
    const end = levelEnd(filter, at);
    const level = filter.slice(at, end);
    if (level === "#") {
      branch.below = withValue(branch.below, value);
      return;
    }
    at = end + 1;
    const slot = branch.child(level);
    if (slot === undefined) {
      branch.put(level, new Leaf(filter, value));
      return;
    }
    if (slot instanceof Leaf && slot.filter === filter) {
      slot.held = withValue(slot.held, value);
      return;
    }
    const stem = sharedLevels(slot instanceof Leaf ? `${slot.filter}/`.slice(at) : slot.stem, filter, at);
    at += stem.length;
    const fork = slot instanceof Leaf ? forkAt(slot, at) : splitAt(slot, stem.length);
    fork.stem = stem;
    branch.put(level, fork);
    branch = fork;
  }
  branch.here = withValue(branch.here, value);
}

/** Returns the leading whole levels of `stem` that equal the levels of `filter` starting at index `at`. */
function sharedLevels(stem: string, filter: string, at: number): string {
  let length = 0;
  for (let nth = 0; nth < stem.length && at + nth <= filter.length; nth += 1) {
    if (stem[nth] !== (filter[at + nth] ?? "/")) break;
    if (stem[nth] === "/") length = nth + 1;
  }
  return stem.slice(0, length);
}

/**
 * Splits a branch after `length` characters of its stem, and returns the new parent branch. Returns `branch`
 * itself if the stem ends there.
 */
function splitAt<Value>(branch: Branch<Value>, length: number): Branch<Value> {
  const { stem } = branch;
  if (length === stem.length) return branch;
  const fork = new Branch<Value>();
  const end = levelEnd(stem, length);
  fork.put(stem.slice(length, end), branch);
  branch.stem = stem.slice(end + 1);
  return fork;
}

/**
 * Creates a branch that contains the leaf's filter. `at` is the index in the filter of the first level below
 * the new branch.
 */
function forkAt<Value>(leaf: Leaf<Value>, at: number): Branch<Value> {
  const { filter, held } = leaf;
  const fork = new Branch<Value>();
  const level = filter.slice(at, levelEnd(filter, at));
  if (at > filter.length) fork.here = held;
  else if (level === "#") fork.below = held;
  else fork.put(level, leaf);
  return fork;
}

/**
 * Removes a filter's value from the subtree, and prunes empty nodes. `at` is the index in `filter` of the
 * first level below `branch`.
 */
function removeFilter<Value>(branch: Branch<Value>, filter: string, at: number, value: Value): void {
  if (at > filter.length) {
    branch.here = withoutValue(branch.here, value);
    return;
  }
  const end = levelEnd(filter, at);
  const level = filter.slice(at, end);
  if (level === "#") {
    branch.below = withoutValue(branch.below, value);
    return;
  }
  const slot = branch.child(level);
  if (slot instanceof Branch) {
    if (sharedLevels(slot.stem, filter, end + 1) !== slot.stem) return;
    removeFilter(slot, filter, end + 1 + slot.stem.length, value);
    if (slot.isEmpty) branch.drop(level);
    else branch.put(level, slot.collapsed());
  } else if (slot?.filter === filter) {
    const held = withoutValue(slot.held, value);
    if (held === undefined) branch.drop(level);
    else slot.held = held;
  }
}

function visit<Value>(branch: Branch<Value>, name: string, at: number, found: Set<Value>): void {
  // Wildcards do not match a first level that begins with `$` (MQTT-4.7.2-1).
  const wildcardsMatch = at > 0 || !name.startsWith("$");
  if (wildcardsMatch) collect(branch.below, found);
  if (at > name.length) {
    collect(branch.here, found);
    return;
  }
  const end = levelEnd(name, at);
  follow(branch.named(name.slice(at, end)), name, end + 1, found);
  if (wildcardsMatch) follow(branch.any, name, end + 1, found);
}

/**
 * Matches `stem` against the levels of `name` from index `at`. Returns the index after the matched levels, or
 * -1 on a mismatch.
 */
function afterStem(stem: string, name: string, at: number): number {
  let next = at;
  for (let nth = 0; nth < stem.length; nth += 1) {
    if (next > name.length) return -1;
    if (stem[nth] === "+") next = levelEnd(name, next);
    else if (stem[nth] === (next === name.length ? "/" : name[next])) next += 1;
    else return -1;
  }
  return next;
}

function follow<Value>(slot: Slot<Value> | undefined, name: string, at: number, found: Set<Value>): void {
  if (slot instanceof Branch) {
    const next = afterStem(slot.stem, name, at);
    if (next !== -1) visit(slot, name, next, found);
  } else if (slot !== undefined && filterMatches(slot.filter, name)) collect(slot.held, found);
}
