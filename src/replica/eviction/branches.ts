/**
 * Divides the topic tree into branches. A branch is the topics whose names differ only in ids, and is known by a
 * filter such as `jobs/+/progress`. What counts as an id follows from the tree, not from the spelling of a name:
 * it is one of many values at the same place, none of which has a large share of the topics.
 */

import type { Topic } from "../../state-machine/machine.ts";

/** Up to this many topics are not divided further, and up to this many values of a level are not ids. */
const FEW_MAX = 10;
/** A set of topics is large if it has more than this share of them. */
const LARGE_SHARE = 1 / 100;
/** The number of topics that eviction handles without a pause: in a search, in a read, or in one command. */
export const TOPICS_PER_STEP = 2_048;

/** Returns the number of topics above which a part of `total` topics is large. */
export function largeAmong(total: number): number {
  return Math.floor(LARGE_SHARE * total);
}

/** Returns whether a name or a user that has `count` of the `total` topics is too common to be an id. */
export function isCommon(count: number, total: number): boolean {
  return count > Math.max(FEW_MAX, largeAmong(total));
}

/** The topics whose first levels match `prefix`, and for each of them the index at which its next level begins. */
interface Subtree {
  readonly prefix: string;
  readonly topics: Topic[];
  readonly starts: number[];
}

export interface Branches {
  readonly byFilter: ReadonlyMap<string, readonly Topic[]>;
  /** The prefixes of all subtrees, such as `jobs/` and `jobs/+/`. */
  readonly prefixes: ReadonlySet<string>;
}

/** Returns the filter of the branch that a name belongs to. No such branch may exist. */
export function branchOf(name: string, prefixes: Branches["prefixes"]): string {
  let prefix = "";
  for (const level of name.split("/")) prefix += prefixes.has(`${prefix}${level}/`) ? `${level}/` : "+/";
  return prefix.slice(0, -1);
}

/** Divides the topics into branches. The caller may pause at each `yield`. */
export function* findBranches(all: Topic[]): Generator<void, Branches> {
  const byFilter = new Map<string, readonly Topic[]>();
  const prefixes = new Set<string>();
  const subtrees: Subtree[] = [{ prefix: "", topics: all, starts: all.map(() => 0) }];
  for (let subtree = subtrees.pop(); subtree !== undefined; subtree = subtrees.pop()) {
    const { prefix, topics } = subtree;
    prefixes.add(prefix);
    // No name has a level `#`, so `branchOf` finds none of these small branches.
    if (topics.length <= FEW_MAX) byFilter.set(`${prefix}#`, topics);
    else {
      const { ended, children } = yield* divide(subtree, all.length);
      if (ended.length > 0) byFilter.set(prefix.slice(0, -1), ended);
      for (const child of children) subtrees.push(child);
    }
  }
  return { byFilter, prefixes };
}

/** Divides a subtree by the next level of its names. `ended` are the topics that have no further level. */
function* divide({ prefix, topics, starts }: Subtree, total: number) {
  const levels: (string | null)[] = [];
  const counts = new Map<string, number>();
  for (const [at, { name }] of topics.entries()) {
    if (at % TOPICS_PER_STEP === 0) yield;
    const start = starts[at] as number;
    const end = name.indexOf("/", start);
    const level = start > name.length ? null : name.slice(start, end === -1 ? name.length : end);
    levels.push(level);
    if (level !== null) counts.set(level, (counts.get(level) ?? 0) + 1);
  }
  const common = new Set<string>();
  let rareTopics = 0;
  for (const [level, count] of counts)
    if (isCommon(count, total)) common.add(level);
    else rareTopics += count;
  // A few dozen meters and rooms beside a large branch are not ids, because the subtree does not grow by them.
  const hasIds = counts.size - common.size > FEW_MAX && rareTopics > largeAmong(topics.length);

  const ended: Topic[] = [];
  const children = new Map<string, Subtree>();
  const childOf = (level: string): Subtree => ({ prefix: `${prefix}${level}/`, topics: [], starts: [] });
  for (const [at, level] of levels.entries()) {
    if (at % TOPICS_PER_STEP === 0) yield;
    const topic = topics[at] as Topic;
    if (level === null) ended.push(topic);
    else {
      const child = children.getOrInsertComputed(hasIds && !common.has(level) ? "+" : level, childOf);
      child.topics.push(topic);
      child.starts.push((starts[at] as number) + level.length + 1);
    }
  }
  return { ended, children: children.values() };
}
