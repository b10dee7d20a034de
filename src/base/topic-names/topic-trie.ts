/**
 * An index of MQTT topic filters that finds all filters matching a topic name, without testing each filter.
 * Filters without wildcards are kept in a map. The others form a trie of topic levels. The trie branches only
 * where two filters differ, so it has no more branches than filters. A test checks its results against
 * `filterMatches`.
 */
import { type Held, valuesOf, withoutValue, withValue } from "./small-set.ts";
import { filterMatches, isWildcard } from "./topic-name.ts";

/**
 * A trie leaf, which holds a single topic filter and its values. For example, if `a/+/c` is the only filter
 * that starts with `a`, it is stored as one leaf instead of three trie nodes.
 */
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
   * The topic levels that all filters under this trie branch share, stored as one string instead of one trie
   * node per level. For example, with the filters `a/b/+/x` and `a/b/+/y`, the branch for `a` has the stem
   * `b/+/`. Each level ends with a slash.
   */
  stem = "";
  /** This trie node's children for topic levels that are not wildcards, keyed by the level's text. */
  #named: Map<string, Slot<Value>> | null = null;
  #any: Slot<Value> | undefined;
  /**
   * The values of the topic filter that ends at this trie node. For example, the node reached through the
   * levels `a` and `+` holds the values added for the filter `a/+`.
   */
  here: Held<Value>;
  /**
   * The values stored under the topic filter made of this trie node's path and `#`, such as `a/#`. That
   * filter also matches the topic `a` itself (MQTT 3.1.1, 4.7.1.2).
   */
  below: Held<Value>;

  get isEmpty(): boolean {
    const { here, below } = this;
    return this.#named === null && this.#any === undefined && here === undefined && below === undefined;
  }

  /**
   * Compacts the trie after a removal, and returns the node to store in this branch's place. A branch with
   * one child and no values of its own is merged into that child. Any other branch is returned as it is.
   */
  collapsed(): Slot<Value> {
    const children = (this.#named?.size ?? 0) + Number(this.#any !== undefined);
    if (children !== 1 || this.here !== undefined || this.below !== undefined) return this;
    const [level = "+"] = this.#named?.keys() ?? [];
    const child = this.child(level) ?? this;
    if (child instanceof Branch) child.stem = [this.stem, level, "/", child.stem].join("");
    return child;
  }

  /** The child trie node for the topic filters whose next level is the `+` wildcard. */
  get any(): Slot<Value> | undefined {
    return this.#any;
  }

  /**
   * Returns the child trie node for the topic filters whose next level is exactly `level`, not a wildcard.
   */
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

  /**
   * Stores `value` under the topic filter `filter`, which must be valid. Adding the same filter and value
   * again has no effect.
   */
  add(filter: string, value: Value): void {
    if (isWildcard(filter)) insertFilter(this.#root, filter, value);
    else {
      const held = this.#exact.get(filter);
      const now = withValue(held, value);
      if (now !== held) this.#exact.set(filter, now);
    }
  }

  /**
   * Removes `value` from the values stored under the topic filter `filter`, and deletes trie nodes that
   * become empty.
   */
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

  /** Returns the values stored under all topic filters that match the topic `name`, without duplicates. */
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
 * Returns the end index of the topic level that starts at index `at` of `text`. That is the index of the next
 * slash, or `text.length` if there is none. `at` may be past the end of `text`.
 */
function levelEnd(text: string, at: number): number {
  const end = text.indexOf("/", at);
  return end === -1 ? text.length : end;
}

function insertFilter<Value>(root: Branch<Value>, filter: string, value: Value): void {
  let branch = root;
  for (let at = 0; at <= filter.length;) {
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

/**
 * Returns the common prefix of `stem` and `filter.slice(at)`, in whole topic levels. For `a/b/c/` and
 * `a/b/x`, that is `a/b/`.
 */
function sharedLevels(stem: string, filter: string, at: number): string {
  let length = 0;
  for (let nth = 0; nth < stem.length && at + nth <= filter.length; nth += 1) {
    if (stem[nth] !== (filter[at + nth] ?? "/")) break;
    if (stem[nth] === "/") length = nth + 1;
  }
  return stem.slice(0, length);
}

/**
 * Splits a trie branch that covers several topic levels (its `stem`, such as `b/c/`) into a parent and a
 * child. This makes room for a new filter that shares only the first `length` characters of those levels.
 * Returns the new parent, or `branch` itself if the filter shares them all.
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
 * Turns a trie leaf, which holds one topic filter, into a branch that can also hold a second filter. `at` is
 * the character index of the first level in which the two differ: 2 for `a/b/+` and `a/c/+`.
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
 * Removes `value` from the topic filter `filter` in the subtree of `branch`, and deletes trie nodes that
 * become empty. The first `at` characters of `filter` were already matched on the way to `branch`.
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
 * Matches a part of a topic filter (`stem`, such as `b/+/`) against the topic `name`, starting at character
 * `at`. Returns the index at which the rest of `name` begins, or -1 on a mismatch.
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
