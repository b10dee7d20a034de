/**
 * Indexes topics by the levels of their names, so that a filter visits only its matches. Otherwise each
 * subscription to one device would scan all retained messages. Branches exist only for levels that several
 * names share, because a branch uses four times the memory of a leaf.
 */
import { filterMatches } from "../../base/topic-names/topic-name.js";
import { COSTS } from "../footprint.js";
import type { TopicRef } from "../message.js";

/** An inner node of the topic tree. Except for the root, it has at least two topics at or below it. */
class Branch {
  /** The topic whose name ends at this node, if any. */
  here: TopicRef | null = null;
  /** The children, keyed by the next topic level. A subtree with only one topic is stored as that topic. */
  readonly children = new Map<string, Branch | TopicRef>();
}

export class TopicTree {
  readonly #root = new Branch();
  #bytes = 0;

  /** The estimated memory use of the tree, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return this.#bytes;
  }

  /** Adds a topic, replacing any topic with the same name. */
  add(topic: TopicRef): void {
    let branch = this.#root;
    for (const [depth, level] of topic.name.split("/").entries()) {
      const child = branch.children.get(level);
      if (child instanceof Branch) branch = child;
      else if (child === undefined || child.name === topic.name) {
        if (child === undefined) this.#bytes += COSTS.leaf;
        branch.children.set(level, topic);
        return;
      } else {
        const fork = forkAbove(child, depth + 1);
        this.#bytes += COSTS.branch;
        branch.children.set(level, fork);
        branch = fork;
      }
    }
    if (branch.here === null) this.#bytes += COSTS.leaf;
    branch.here = topic;
  }

  remove(name: string): void {
    this.#remove(this.#root, name, name.split("/"), 0);
  }

  /**
   * Adds the ids of the topics that match a valid filter (MQTT 3.1.1, 4.7) to `found`. Returns the number of
   * tree nodes visited.
   */
  find(filter: string, found: Set<number>): number {
    const search: Search = { filter, levels: filter.split("/"), found, steps: 0 };
    collect(this.#root, search, 0);
    return search.steps;
  }

  #remove(branch: Branch, name: string, levels: readonly string[], depth: number): void {
    const level = levels[depth];
    if (level === undefined) {
      if (branch.here !== null) this.#bytes -= COSTS.leaf;
      branch.here = null;
      return;
    }
    const child = branch.children.get(level);
    if (child instanceof Branch) {
      this.#remove(child, name, levels, depth + 1);
      const last = onlyTopicOf(child);
      if (last === null) return;
      branch.children.set(level, last);
      this.#bytes -= COSTS.branch;
    } else if (child?.name === name) {
      branch.children.delete(level);
      this.#bytes -= COSTS.leaf;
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
}

function collect(slot: Branch | TopicRef, search: Search, depth: number): void {
  const { filter, levels, found } = search;
  search.steps += 1;
  if (!(slot instanceof Branch)) {
    if (filterMatches(filter, slot.name)) found.add(slot.id);
    return;
  }
  const level = levels[depth];
  // A `#` also matches its parent level: "sport/#" matches "sport" (MQTT 3.1.1, 4.7.1.2).
  if ((level === undefined || level === "#") && slot.here !== null) found.add(slot.here.id);
  if (level === undefined) return;
  if (level !== "#" && level !== "+") {
    const child = slot.children.get(level);
    if (child !== undefined) collect(child, search, depth + 1);
    return;
  }
  for (const [name, child] of slot.children) {
    // A wildcard in the first level does not match topics that start with `$` (MQTT-4.7.2-1).
    if (depth === 0 && name.startsWith("$")) continue;
    if (level === "#") collectAll(child, search);
    else collect(child, search, depth + 1);
  }
}

function collectAll(slot: Branch | TopicRef, search: Search): void {
  const { found } = search;
  search.steps += 1;
  if (!(slot instanceof Branch)) {
    found.add(slot.id);
    return;
  }
  if (slot.here !== null) found.add(slot.here.id);
  for (const child of slot.children.values()) collectAll(child, search);
}
