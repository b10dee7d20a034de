/**
 * Presents a list of topics, sorted by name, as a tree. The topics under a branch are adjacent in the list,
 * so two binary searches count them and no tree structure has to be stored or maintained.
 */
import { systemScheduler } from "../../../../common/scheduler.ts";
import { firstIndex, firstIndexFrom } from "../../../../common/search.ts";
import type { ListedTopic } from "../../../replica/broker.ts";

/**
 * How many topics' message counts are summed before checking whether to yield to the event loop. Checking
 * after every topic would cost more than the additions.
 */
const SUMS_PER_STEP = 5_000;
/**
 * A branch of the topic tree has its list of children cached only if it has at least this many. Shorter lists
 * are recomputed for each request.
 */
const CACHED_CHILDREN_MIN = 1_000;

/** A branch with more topics than this has its messages counted by `publishedUnder`, if that is available. */
const SUMMED_TOPICS_MAX = 256;

/** A range of indexes in the sorted topic list, from `start` (inclusive) to `end` (exclusive). */
export interface TopicRange {
  readonly start: number;
  readonly end: number;
}

/** A node of the topic tree. It is a topic, a branch with topics under it, or both. */
export interface TopicTreeEntry {
  readonly name: string;
  readonly topic: ListedTopic | undefined;
  readonly beneath: TopicRange;
}

/** Returns the index range of the topics whose names begin with `prefix`. */
export function rangeOf(topics: readonly ListedTopic[], prefix: string): TopicRange {
  const start = firstIndex(topics, ({ name }) => name >= prefix);
  return { start, end: firstIndexFrom(topics, start, ({ name }) => !name.startsWith(prefix)) };
}

/**
 * Cuts a topic name off at the first slash at or after index `from`. For example, `throughLevel("a/b/c", 2)`
 * returns "a/b".
 */
function throughLevel(name: string, from: number): string {
  const slash = name.indexOf("/", from);
  return slash === -1 ? name : name.slice(0, slash);
}

export class TreeSelection {
  readonly topics: readonly ListedTopic[];
  readonly #children = new Map<string, readonly number[]>();
  readonly #publishedUnder: ((prefix: string) => number) | undefined;
  #steps: number;

  /**
   * `topics` is the result of a topic search, sorted by name. `steps` is the number of names that the search
   * examined, which decides how long the result may be cached. `publishedUnder` counts the messages of all
   * topics with a prefix, so it may be given only if no branch lacks some of its topics.
   */
  constructor(topics: readonly ListedTopic[], steps = 0, publishedUnder?: (prefix: string) => number) {
    this.#publishedUnder = publishedUnder;
    this.topics = topics;
    this.#steps = steps;
  }

  /**
   * The cost of repeating this topic search, roughly the number of topic names examined. Costlier results are
   * cached longer.
   */
  get steps(): number {
    return this.#steps;
  }

  /**
   * Returns the direct children of `prefix` in the topic tree, sorted by name. Each is given as the index in
   * `topics` of a topic at or below it. For example, the child "a/b" of "a/" may be given as the index of
   * "a/b/c".
   */
  async children(prefix: string): Promise<readonly number[]> {
    const cached = this.#children.get(prefix);
    if (cached !== undefined) return cached;
    const { start, end } = rangeOf(this.topics, prefix);
    const children: number[] = [];
    let last: string | null = null;
    for (let at = start; at < end;) {
      const name = this.#nameAt(at);
      const child = throughLevel(name, prefix.length);
      if (last === null || child > last) {
        children.push(at);
        last = child;
      } else if (child !== last) {
        // This child belongs earlier in the sorted `children` list, so find its place instead of appending
        // it. That can happen although the topics are sorted. The topic "a-b" comes before "a/x", yet their
        // first levels sort the other way round: "a", then "a-b".
        const { place, isThere } = this.placeOf(children, prefix, child);
        if (!isThere) children.splice(place, 0, at);
      }
      const stem = name.slice(0, child.length + 1);
      at =
        child === name ? at + 1 : firstIndexFrom(this.topics, at + 1, (next) => !next.name.startsWith(stem));
      if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    }
    if (children.length >= CACHED_CHILDREN_MIN && !this.#children.has(prefix)) {
      this.#children.set(prefix, children);
      this.#steps += children.length;
    }
    return children;
  }

  /**
   * Finds which direct child of the tree branch `prefix` leads to the topic `name`. For example, under "a/",
   * the child "a/b" leads to "a/b/c".
   *
   * `place` is that child's index in `children`. If the child does not exist, `isThere` is false and `place`
   * is where it would be inserted.
   */
  placeOf(
    children: readonly number[],
    prefix: string,
    name: string,
  ): { readonly place: number; readonly isThere: boolean } {
    const wanted = throughLevel(name, prefix.length);
    const childAt = (at: number): string => throughLevel(this.#nameAt(at), prefix.length);
    const place = firstIndex(children, (at) => childAt(at) >= wanted);
    const at = children[place];
    return { place, isThere: at !== undefined && childAt(at) === wanted };
  }

  /**
   * Returns the entry of the topic tree that is displayed directly under `prefix` and leads to `topics[at]`.
   *
   * A level that has only one child, and is not itself a topic, is merged with that child. For example, if
   * the only topics are "a/b/x" and "a/b/y", the entry under the root is "a/b" rather than "a".
   */
  childAt(at: number, prefix: string): TopicTreeEntry {
    const child = this.entry(throughLevel(this.#nameAt(at), prefix.length));
    if (child.topic !== undefined) return child;
    const first = this.#nameAt(child.beneath.start);
    const last = this.#nameAt(child.beneath.end - 1);
    let { name } = child;
    while (name !== first && last.startsWith(`${throughLevel(first, name.length + 1)}/`)) {
      const longer = throughLevel(first, name.length + 1);
      // The loop merges a tree level with its only child, so that "p" and "a" are shown as one row, "p/a".
      // Its condition checks only the first and last topic, and can miss a second child between them. For
      // example, "p/a-b" sorts between "p/a" and "p/a/x". Stop merging in that case.
      if (longer === first && this.entry(longer).beneath.start !== child.beneath.start + 1) break;
      name = longer;
    }
    return this.entry(first === last ? first : name);
  }

  entry(name: string): TopicTreeEntry {
    const found = this.topics[firstIndex(this.topics, (topic) => topic.name >= name)];
    return {
      name,
      topic: found?.name === name ? found : undefined,
      beneath: rangeOf(this.topics, `${name}/`),
    };
  }

  /**
   * Returns the number of messages ever published to a node of the topic tree, including all topics under it.
   */
  async published({ name, topic, beneath }: TopicTreeEntry): Promise<number> {
    let sum = topic?.nextOffset ?? 0;
    if (this.#publishedUnder !== undefined && beneath.end - beneath.start > SUMMED_TOPICS_MAX)
      return sum + this.#publishedUnder(`${name}/`);
    for (let from = beneath.start; from < beneath.end; from += SUMS_PER_STEP) {
      const to = Math.min(beneath.end, from + SUMS_PER_STEP);
      sum += sumOfOffsets(this.topics, from, to);
      if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    }
    return sum;
  }

  #nameAt(at: number): string {
    return this.topics[at]?.name ?? "";
  }
}

function sumOfOffsets(topics: readonly ListedTopic[], from: number, to: number): number {
  let sum = 0;
  for (let at = from; at < to; at += 1) sum += topics[at]?.nextOffset ?? 0;
  return sum;
}
