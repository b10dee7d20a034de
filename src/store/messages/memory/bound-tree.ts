/**
 * A tree for finding the largest topics without examining all of them. A leaf stands for a bucket of topics, and has
 * an upper bound on their sizes. Each branch has the highest bound of its children, so a search can skip it whole.
 * A change only marks the branches above it as outdated, and the next search recomputes those.
 */

import { Heap } from "../../../../common/heap.ts";
import type { SizeFigure } from "../../message-store.ts";

const CHILDREN_MAX = 8;
/** The number of levels of nodes, which is enough for leaves with numbers below 2 ** 27. */
const LEVELS = 9;

/**
 * An upper bound for a group of topics, in a list that is sorted by a size (`value`), largest first, and then by name.
 * No topic of the group comes before a topic with this size and name.
 */
export class Bound {
  value = 0;
  name = "";

  include(value: number, name: string): void {
    if (value < this.value || (value === this.value && name >= this.name)) return;
    this.value = value;
    this.name = name;
  }
}

/** A leaf or branch of the tree, with a bound for each size by which topics can be sorted. */
export class Bounded implements Record<SizeFigure, Bound> {
  messages = new Bound();
  bytes = new Bound();
  parent: Branch | null = null;

  /** Marks the branches above this node as outdated. Call it after changing a bound, or a search may miss the node. */
  changed(): void {
    for (let node = this.parent; node?.isOutdated === false; node = node.parent) node.isOutdated = true;
  }
}

class Branch extends Bounded {
  readonly children = new Map<number, Bounded>();
  /** Whether the bounds must be computed again. If so, that is true of all nodes above too. */
  isOutdated = false;

  refresh(): void {
    if (!this.isOutdated) return;
    this.isOutdated = false;
    this.messages = new Bound();
    this.bytes = new Bound();
    for (const child of this.children.values()) {
      if (child instanceof Branch) child.refresh();
      this.messages.include(child.messages.value, child.messages.name);
      this.bytes.include(child.bytes.value, child.bytes.name);
    }
  }
}

/**
 * An entry in a search's queue of nodes to visit. It has a copy of the node's bound, because a bound that changed
 * during the search would corrupt the order of the heap.
 */
interface Candidate extends Readonly<Pick<Bound, "value" | "name">> {
  readonly node: Bounded;
  place: number;
}

/** Returns the number of the node that is `level` levels above a leaf. */
const numberAt = (leafNumber: number, level: number): number =>
  Math.floor(leafNumber / CHILDREN_MAX ** level);

export class BoundTree<Leaf extends Bounded> {
  readonly #root = new Branch();

  add(number: number, leaf: Leaf): void {
    let parent = this.#root;
    for (let level = LEVELS - 1; level > 0; level -= 1) {
      const child = parent.children.get(numberAt(number, level)) ?? new Branch();
      child.parent = parent;
      parent.children.set(numberAt(number, level), child);
      parent = child as Branch;
    }
    leaf.parent = parent;
    parent.children.set(number, leaf);
    leaf.changed();
  }

  remove(number: number, leaf: Leaf): void {
    leaf.changed();
    for (let level = 0, node = leaf.parent; node !== null; level += 1, node = node.parent) {
      node.children.delete(numberAt(number, level));
      if (node.children.size > 0) return;
    }
  }

  /**
   * Yields the leaves with a positive bound, highest first, until `isWanted` rejects a bound. The tree may change
   * meanwhile. No leaf is then yielded twice, but a bound that has risen may count with its earlier value.
   */
  *highest(figure: SizeFigure, isWanted: (name: string, value: number) => boolean): Iterable<Leaf> {
    const next = new Heap<Candidate>(
      (one, other) => one.value > other.value || (one.value === other.value && one.name < other.name),
    );
    const add = (node: Bounded): void => {
      if (node instanceof Branch) node.refresh();
      const { value, name } = node[figure];
      if (value > 0 && isWanted(name, value)) next.add({ node, value, name, place: 0 });
    };
    add(this.#root);
    for (let first = next.first; first && isWanted(first.name, first.value); first = next.first) {
      next.delete(first);
      if (first.node instanceof Branch) for (const child of first.node.children.values()) add(child);
      else yield first.node as Leaf;
    }
  }
}
