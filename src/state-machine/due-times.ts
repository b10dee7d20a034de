/**
 * A binary heap of deadlines, for sessions and retained messages. A stale entry stays until it reaches the
 * top or most entries are stale. Equal deadlines are ordered by item number, so the order is the same on
 * every node.
 */

export interface Due {
  readonly number: number;
  /** The log time at which the item is due, or 0 for never. */
  readonly dueMs: number;
}

interface Entry<Item extends Due> {
  readonly atMs: number;
  readonly item: Item;
}

/** The number of stale entries that a heap of any size may hold without being rebuilt. */
const SLACK = 1024;

export class DueTimes<Item extends Due> {
  readonly #entries: Entry<Item>[] = [];

  /** The number of heap entries, including stale ones. */
  get entries(): number {
    return this.#entries.length;
  }

  /** Adds a heap entry for the item's current due time. Call it whenever `dueMs` changes. */
  changed(item: Item): void {
    if (item.dueMs !== 0) this.#push({ atMs: item.dueMs, item });
  }

  /** Returns the earliest due time, or 0 if there is none. */
  nextMs(): number {
    return this.#first()?.atMs ?? 0;
  }

  /** Removes and returns the earliest item that is due at `nowMs`. */
  take(nowMs: number): Item | undefined {
    const first = this.#first();
    if (first === undefined || first.atMs > nowMs) return undefined;
    this.#pop();
    return first.item;
  }

  /** Rebuilds the heap from all `count` items when most entries are stale. */
  tidy(items: Iterable<Item>, count: number): void {
    if (this.#entries.length <= 2 * count + SLACK) return;
    this.#entries.length = 0;
    for (const item of items) this.changed(item);
  }

  /** Returns the earliest valid entry, and discards any stale entries before it. */
  #first(): Entry<Item> | undefined {
    for (;;) {
      const first = this.#entries[0];
      if (first === undefined || first.item.dueMs === first.atMs) return first;
      this.#pop();
    }
  }

  #push(entry: Entry<Item>): void {
    const entries = this.#entries;
    let at = entries.length;
    entries.push(entry);
    while (at > 0) {
      const above = (at - 1) >>> 1;
      const other = entries[above];
      if (other === undefined || !isBefore(entry, other)) break;
      entries[at] = other;
      at = above;
    }
    entries[at] = entry;
  }

  #pop(): void {
    const entries = this.#entries;
    const last = entries.pop();
    if (last === undefined || entries.length === 0) return;
    let at = 0;
    for (;;) {
      let below = 2 * at + 1;
      let next = entries[below];
      if (next === undefined) break;
      const right = entries[below + 1];
      if (right !== undefined && isBefore(right, next)) {
        below += 1;
        next = right;
      }
      if (!isBefore(next, last)) break;
      entries[at] = next;
      at = below;
    }
    entries[at] = last;
  }
}

function isBefore(a: Entry<Due>, b: Entry<Due>): boolean {
  return a.atMs === b.atMs ? a.item.number < b.item.number : a.atMs < b.atMs;
}
