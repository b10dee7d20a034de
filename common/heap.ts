/**
 * A binary min-heap from which any item can be removed. Each item records its index in `place`, so it can be
 * in only one heap at a time.
 */

export class Heap<Item extends { place: number }> {
  #items: Item[] = [];
  readonly #isBefore: (one: Item, other: Item) => boolean;

  /**
   * Creates an empty heap that is sorted by `isBefore`. That must be a total order, so that every node orders
   * the items identically.
   */
  constructor(isBefore: (one: Item, other: Item) => boolean) {
    this.#isBefore = isBefore;
  }

  get size(): number {
    return this.#items.length;
  }

  get first(): Item | undefined {
    return this.#items[0];
  }

  /** All items, in no particular order. */
  get items(): readonly Item[] {
    return this.#items;
  }

  /** Yields the items in order, without visiting those that come later. The heap must not change meanwhile. */
  *inOrder(): Iterable<Item> {
    const next = new Heap<{ readonly item: Item; place: number }>((one, other) =>
      this.#isBefore(one.item, other.item),
    );
    const add = (item: Item | undefined): void => item && next.add({ item, place: 0 });
    add(this.first);
    for (let first = next.first; first !== undefined; first = next.first) {
      next.delete(first);
      yield first.item;
      add(this.#items[2 * first.item.place + 1]);
      add(this.#items[2 * first.item.place + 2]);
    }
  }

  add(item: Item): void {
    this.#items.push(item);
    this.#settle(item, this.#items.length - 1);
  }

  delete(item: Item): void {
    const last = this.#items.pop();
    if (last !== undefined && last !== item) this.#settle(last, item.place);
  }

  clear(): void {
    this.#items = [];
  }

  #settle(item: Item, from: number): void {
    const items = this.#items;
    let at = from;
    while (at > 0) {
      const above = items[(at - 1) >> 1];
      if (above === undefined || !this.#isBefore(item, above)) break;
      at = this.#swap(above, at);
    }
    while (2 * at + 1 < items.length) {
      const left = items[2 * at + 1];
      const right = items[2 * at + 2];
      const below = left !== undefined && right !== undefined && this.#isBefore(right, left) ? right : left;
      if (below === undefined || !this.#isBefore(below, item)) break;
      at = this.#swap(below, at);
    }
    items[at] = item;
    item.place = at;
  }

  /** Moves an item to the heap index `free`, and returns the index that it vacated. */
  #swap(item: Item, free: number): number {
    const left = item.place;
    this.#items[free] = item;
    item.place = free;
    return left;
  }
}
