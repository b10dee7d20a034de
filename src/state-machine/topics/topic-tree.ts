/**
 * Indexes topics by the levels of their names, so that a filter visits only its matches. Otherwise each
 * subscription to one device would scan all retained messages. Branches exist only for levels that several
 * names share, because a branch uses four times the memory of a leaf. A `+` has to try every child of a
 * branch, so a filter for which that finds little uses a `LevelIndex` instead.
 */
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import { COSTS } from "../footprint.ts";
import type { TopicRef } from "../message.ts";
import { LevelIndex } from "./level-index.ts";

/** A walk of the tree is abandoned once it has taken this many steps, plus `STEPS_PER_FIND` for each match. */
const STEPS_BASE = 128;
const STEPS_PER_FIND = 8;

/** An inner node of the topic tree. Except for the root, it has at least two topics at or below it. */
class Branch {
  /** The topic whose name ends at this node, if any. */
  here: TopicRef | null = null;
  /** The children, keyed by the next topic level. A subtree with only one topic is stored as that topic. */
  readonly children = new Map<string, Branch | TopicRef>();
}

export class TopicTree {
  readonly #root = new Branch();
  readonly #levels = new LevelIndex({
    size: () => this.#size,
    forEach: (visit) => {
      visitAll(this.#root, visit);
      this.#indexSteps += this.#size;
    },
    has: (topic) => this.#get(topic.name) === topic,
  });
  #size = 0;
  #branches = 0;
  /** The number of topics that the index has visited to build its tables. */
  #indexSteps = 0;

  /** The estimated memory use of the tree, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return this.#size * COSTS.leaf + this.#branches * COSTS.branch;
  }

  /** Adds a topic, replacing any topic with the same name. */
  add(topic: TopicRef): void {
    let branch = this.#root;
    const { name } = topic;
    for (let depth = 0, start = 0; start <= name.length; depth += 1) {
      const slash = name.indexOf("/", start);
      const level = name.slice(start, slash === -1 ? name.length : slash);
      start += level.length + 1;
      const child = branch.children.get(level);
      if (child instanceof Branch) branch = child;
      else if (child === undefined || child.name === name) {
        this.#replaced(child ?? null, topic);
        branch.children.set(level, topic);
        return;
      } else {
        const fork = forkAbove(child, depth + 1);
        this.#branches += 1;
        branch.children.set(level, fork);
        branch = fork;
      }
    }
    this.#replaced(branch.here, topic);
    branch.here = topic;
  }

  remove(name: string): void {
    this.#remove(this.#root, name, name.split("/"), 0);
  }

  /**
   * Adds the ids of the topics that match a valid filter (MQTT 3.1.1, 4.7) to `found`. Returns the number of
   * tree nodes and topics visited.
   */
  find(filter: string, found: Set<number>): number {
    const levels = filter.split("/");
    const search: Search = { filter, levels, found, steps: 0, stepsMax: STEPS_BASE };
    if (collect(this.#root, search, 0)) return search.steps;
    const indexStepsBefore = this.#indexSteps;
    const matches = this.#levels.matching(filter);
    if (matches === null) {
      search.stepsMax = Number.POSITIVE_INFINITY;
      collect(this.#root, search, 0);
    } else for (const topic of matches) take(topic, search);
    return search.steps + (matches?.length ?? 0) + this.#indexSteps - indexStepsBefore;
  }

  #get(name: string): TopicRef | null {
    let slot: Branch | TopicRef | undefined = this.#root;
    for (const level of name.split("/")) if (slot instanceof Branch) slot = slot.children.get(level);
    const topic = slot instanceof Branch ? slot.here : slot;
    return topic?.name === name ? topic : null;
  }

  #replaced(before: TopicRef | null, now: TopicRef | null): void {
    this.#size += Number(now !== null) - Number(before !== null);
    if (before !== null) this.#levels.changed(before, -1);
    if (now !== null) this.#levels.changed(now, 1);
  }

  #remove(branch: Branch, name: string, levels: readonly string[], depth: number): void {
    const level = levels[depth];
    if (level === undefined) {
      this.#replaced(branch.here, null);
      branch.here = null;
      return;
    }
    const child = branch.children.get(level);
    if (child instanceof Branch) {
      this.#remove(child, name, levels, depth + 1);
      const last = onlyTopicOf(child);
      if (last === null) return;
      branch.children.set(level, last);
      this.#branches -= 1;
    } else if (child?.name === name) {
      branch.children.delete(level);
      this.#replaced(child, null);
    }
  }
}

/**
 * Wraps a leaf of the topic tree in a new inner node, so that a second topic can be added beside it. `depth`
 * is the number of topic levels that lead to the new node.
 */
function forkAbove(topic: TopicRef, depth: number): Branch {
  const fork = new Branch();
  const level = topic.name.split("/")[depth];
  if (level === undefined) fork.here = topic;
  else fork.children.set(level, topic);
  return fork;
}

function onlyTopicOf({ here, children }: Branch): TopicRef | null {
  if (children.size === 0) return here;
  if (children.size > 1 || here !== null) return null;
  const [child = null] = children.values();
  return child instanceof Branch ? null : child;
}

interface Search {
  readonly filter: string;
  readonly levels: readonly string[];
  readonly found: Set<number>;
  steps: number;
  stepsMax: number;
}

function take({ id }: TopicRef, search: Search): void {
  search.found.add(id);
  search.stepsMax += STEPS_PER_FIND;
}

/** Adds the matches at or below `slot` to the search. Returns false if it ran out of steps. */
function collect(slot: Branch | TopicRef, search: Search, depth: number): boolean {
  const { filter, levels } = search;
  search.steps += 1;
  if (!(slot instanceof Branch)) {
    if (filterMatches(filter, slot.name)) take(slot, search);
    return true;
  }
  const level = levels[depth];
  // A `#` also matches its parent level: "sport/#" matches "sport" (MQTT 3.1.1, 4.7.1.2).
  if ((level === undefined || level === "#") && slot.here !== null) take(slot.here, search);
  if (level === undefined) return true;
  if (level !== "#" && level !== "+") {
    const child = slot.children.get(level);
    return child === undefined || collect(child, search, depth + 1);
  }
  const visit = (topic: TopicRef): void => take(topic, search);
  for (const [name, child] of slot.children) {
    // A wildcard in the first level does not match topics that start with `$` (MQTT-4.7.2-1).
    if (depth === 0 && name.startsWith("$")) continue;
    if (level === "#") search.steps += visitAll(child, visit);
    else if (search.steps > search.stepsMax || !collect(child, search, depth + 1)) return false;
  }
  return true;
}

/** Calls `visit` with every topic at or below `slot`. Returns the number of tree nodes visited. */
function visitAll(slot: Branch | TopicRef, visit: (topic: TopicRef) => void): number {
  if (!(slot instanceof Branch)) {
    visit(slot);
    return 1;
  }
  let steps = 1;
  if (slot.here !== null) visit(slot.here);
  for (const child of slot.children.values()) steps += visitAll(child, visit);
  return steps;
}
