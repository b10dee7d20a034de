/**
 * Topics in name order, read as a tree. The topics beneath a branch are neighbours in that order, so two binary searches count
 * them, and the tree needs no memory or upkeep of its own.
 */
import { systemScheduler } from "../../../../common/scheduler.js";
import { firstIndex, firstIndexFrom } from "../../../../common/search.js";
import type { ListedTopic } from "../../../replica/broker.js";

/** Adding one number costs less than asking the scheduler. */
const SUMS_PER_STEP = 5_000;
/** The children of a smaller branch are found again for each request. */
const KEPT_CHILDREN_MIN = 1_000;

/** Places in the list of topics: from `start`, and below `end`. */
export interface Range {
  readonly start: number;
  readonly end: number;
}

/** A topic, a branch, or both. */
export interface Entry {
  readonly name: string;
  readonly topic: ListedTopic | undefined;
  readonly beneath: Range;
}

/** The topics whose names begin with `prefix`. */
export function rangeOf(topics: readonly ListedTopic[], prefix: string): Range {
  const start = firstIndex(topics, ({ name }) => name >= prefix);
  return { start, end: firstIndexFrom(topics, start, ({ name }) => !name.startsWith(prefix)) };
}

/** The name up to the end of the level that begins at `from`. */
function throughLevel(name: string, from: number): string {
  const slash = name.indexOf("/", from);
  return slash === -1 ? name : name.slice(0, slash);
}

export class Selection {
  readonly topics: readonly ListedTopic[];
  readonly #children = new Map<string, readonly number[]>();
  #steps: number;

  /** `steps` is the number of names that were looked at to select the topics. */
  constructor(topics: readonly ListedTopic[], steps = 0) {
    this.topics = topics;
    this.#steps = steps;
  }

  /** The work that would have to be repeated without this object. */
  get steps(): number {
    return this.#steps;
  }

  /** For each child of the branch whose topics begin with `prefix`, the place of one of its topics; in the order of the children. */
  async children(prefix: string): Promise<readonly number[]> {
    const kept = this.#children.get(prefix);
    if (kept !== undefined) return kept;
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
        // "a/x" comes after "a-b", but the child "a" comes before it.
        const { place, isThere } = this.placeOf(children, prefix, child);
        if (!isThere) children.splice(place, 0, at);
      }
      const stem = name.slice(0, child.length + 1);
      at =
        child === name ? at + 1 : firstIndexFrom(this.topics, at + 1, (next) => !next.name.startsWith(stem));
      if (systemScheduler.isDue()) await systemScheduler.nextTurn();
    }
    if (children.length >= KEPT_CHILDREN_MIN && !this.#children.has(prefix)) {
      this.#children.set(prefix, children);
      this.#steps += children.length;
    }
    return children;
  }

  /** Where the child that leads to `name` is among `children`, or would be. */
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

  /** The child that holds the topic at a place. A level that is no topic and has a single child is joined with that child. */
  childAt(at: number, prefix: string): Entry {
    const child = this.entry(throughLevel(this.#nameAt(at), prefix.length));
    if (child.topic !== undefined) return child;
    const first = this.#nameAt(child.beneath.start);
    const last = this.#nameAt(child.beneath.end - 1);
    let { name } = child;
    while (name !== first && last.startsWith(`${throughLevel(first, name.length + 1)}/`)) {
      const longer = throughLevel(first, name.length + 1);
      // Between the topic "a" and "a/x" there may be "a-b", which is another child.
      if (longer === first && this.entry(longer).beneath.start !== child.beneath.start + 1) break;
      name = longer;
    }
    return this.entry(first === last ? first : name);
  }

  entry(name: string): Entry {
    const found = this.topics[firstIndex(this.topics, (topic) => topic.name >= name)];
    return {
      name,
      topic: found?.name === name ? found : undefined,
      beneath: rangeOf(this.topics, `${name}/`),
    };
  }

  /** The messages that were ever published to the entry and beneath it. Summing them here keeps a publish free of counting. */
  async published({ topic, beneath }: Entry): Promise<number> {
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
