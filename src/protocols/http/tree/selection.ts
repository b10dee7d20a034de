/**
 * Presents a list of topics, sorted by name, as a tree. The topics under a branch are adjacent in the list,
 * so two binary searches count them and no tree structure has to be stored or maintained.
 */
import { systemScheduler } from "../../../../common/scheduler.js";
import { firstIndex, firstIndexFrom } from "../../../../common/search.js";
import type { ListedTopic } from "../../../replica/broker.js";

/** The number of counts to add up between scheduler checks. A check costs more than one addition. */
const SUMS_PER_STEP = 5_000;
/**
 * The minimum number of children for which a branch's child list is cached. Smaller lists are recomputed for
 * each request.
 */
const CACHED_CHILDREN_MIN = 1_000;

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

/** Returns the topic name up to the end of the level that begins at index `from`. */
function throughLevel(name: string, from: number): string {
  const slash = name.indexOf("/", from);
  return slash === -1 ? name : name.slice(0, slash);
}

export class TopicSelection {
  readonly topics: readonly ListedTopic[];
  readonly #children = new Map<string, readonly number[]>();
  #steps: number;

  /** `steps` is the number of names that were looked at to select the topics. */
  constructor(topics: readonly ListedTopic[], steps = 0) {
    this.topics = topics;
    this.#steps = steps;
  }

  /** The number of steps spent on computing this selection, which measures the cost of rebuilding it. */
  get steps(): number {
    return this.#steps;
  }

  /**
   * Returns the children of the branch at `prefix`, sorted by name. Each child is represented by the index of
   * one of its topics.
   */
  async children(prefix: string): Promise<readonly number[]> {
    const cached = this.#children.get(prefix);
    if (cached !== undefined) return cached;
    const { start, end } = rangeOf(this.topics, prefix);
    const children: number[] = [];
    let last: string | null = null;
    for (let at = start; at < end; ) {
      const name = this.#nameAt(at);
      const child = throughLevel(name, prefix.length);
      if (last === null || child > last) {
        children.push(at);
        last = child;
      } else if (child !== last) {
        // Insert a child that appears out of order: the topic "a/x" sorts after "a-b", but the child "a"
        // sorts before it.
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
   * Returns the index in `children` of the child that leads to `name`, or its insertion point if there is
   * none.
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
   * Returns the child of the branch at `prefix` that contains the topic at index `at`. A level that is not a
   * topic and has only one child is merged with that child.
   */
  childAt(at: number, prefix: string): TopicTreeEntry {
    const child = this.entry(throughLevel(this.#nameAt(at), prefix.length));
    if (child.topic !== undefined) return child;
    const first = this.#nameAt(child.beneath.start);
    const last = this.#nameAt(child.beneath.end - 1);
    let { name } = child;
    while (name !== first && last.startsWith(`${throughLevel(first, name.length + 1)}/`)) {
      const longer = throughLevel(first, name.length + 1);
      // Stop merging if there is a second child: a sibling such as "a-b" can sort between the topics "a" and
      // "a/x".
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
   * Returns the number of messages ever published to an entry and the topics under it. The sum is computed on
   * demand, so that publishing does not have to update per-branch counters.
   */
  async published({ topic, beneath }: TopicTreeEntry): Promise<number> {
    let sum = topic?.nextOffset ?? 0;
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
