/**
 * A binary heap of deadlines, such as those of sessions, retained messages and delayed publishes. A stale
 * entry stays until it reaches the top or most entries are stale. Equal deadlines are ordered by item number,
 * so the order is the same on every node.
 */

import { Heap } from "../../common/heap.ts";

export interface Due {
  readonly number: number;
  /** When the item's timer fires, on the cluster's replicated clock, or 0 for never. */
  readonly dueMs: number;
}

interface Entry<Item extends Due> {
  readonly atMs: number;
  readonly item: Item;
  place: number;
}

/**
 * A changed or cancelled timer leaves an outdated entry in the heap. The heap is rebuilt when it has more
 * than two entries per item plus this many, so that a small heap is not rebuilt constantly.
 */
const SLACK = 1024;

export class DueTimes<Item extends Due> {
  readonly #entries = new Heap<Entry<Item>>(isBefore);

  /**
   * The size of the timer heap, including the entries left behind by timers that were changed or cancelled.
   */
  get entries(): number {
    return this.#entries.size;
  }

  /** Adds a heap entry for the item's current due time. Call it whenever `dueMs` changes. */
  changed(item: Item): void {
    if (item.dueMs !== 0) this.#entries.add({ atMs: item.dueMs, item, place: 0 });
  }

  /** Returns the earliest due time, or 0 if there is none. */
  nextMs(): number {
    return this.#first()?.atMs ?? 0;
  }

  /** Returns the `count` items that are due first, in order. */
  earliest(count: number): Item[] {
    const items = new Set<Item>();
    for (const { item, atMs } of this.#entries.inOrder()) {
      if (items.size === count) break;
      if (item.dueMs === atMs) items.add(item);
    }
    return [...items];
  }

  /** Removes and returns the earliest item that is due at `nowMs`. */
  take(nowMs: number): Item | undefined {
    const first = this.#first();
    if (first === undefined || first.atMs > nowMs) return undefined;
    this.#entries.delete(first);
    return first.item;
  }

  /**
   * Rebuilds the timer heap if most of its entries belong to timers that have since been changed or
   * cancelled. `items` must be all current items, and `count` their number.
   */
  tidy(items: Iterable<Item>, count: number): void {
    if (this.#entries.size <= 2 * count + SLACK) return;
    this.#entries.clear();
    for (const item of items) this.changed(item);
  }

  /**
   * Returns the heap entry of the timer that fires first. On the way, it discards the entries of timers that
   * have since been changed or cancelled.
   */
  #first(): Entry<Item> | undefined {
    for (;;) {
      const first = this.#entries.first;
      if (first === undefined || first.item.dueMs === first.atMs) return first;
      this.#entries.delete(first);
    }
  }
}

function isBefore(a: Entry<Due>, b: Entry<Due>): boolean {
  return a.atMs === b.atMs ? a.item.number < b.item.number : a.atMs < b.atMs;
}
