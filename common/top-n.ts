/** Selects the top N items from a large collection. */

/** The number of items to rank between two reads of the clock, each of which costs more than an item. */
export const RANKED_PER_CHECK = 64;

/**
 * Keeps the first `count` items in sort order from all items passed to `offer`, without sorting all of them.
 */
export class TopN<Item> {
  readonly #count: number;
  readonly #order: (one: Item, other: Item) => number;
  #items: Item[] = [];
  #last: Item | undefined;

  constructor(count: number, order: (one: Item, other: Item) => number) {
    this.#count = count;
    this.#order = order;
  }

  /** Offers an item. `isEligible` may be expensive, because it is called only for an item that ranks high enough. */
  offer(item: Item, isEligible?: (item: Item) => boolean): void {
    if (this.#last !== undefined && this.#order(item, this.#last) >= 0) return;
    if (isEligible?.(item) === false) return;
    if (this.#items.push(item) < 2 * this.#count) return;
    this.#items = this.sorted();
    this.#last = this.#items.at(-1);
  }

  sorted(): Item[] {
    return this.#items.sort(this.#order).slice(0, this.#count);
  }
}

/** Returns up to `count` items with the highest positive values of `figure`, in descending order. */
export function highest<Item>(items: Iterable<Item>, count: number, figure: (item: Item) => number): Item[] {
  const top = new TopN<Item>(count, (one, other) => figure(other) - figure(one));
  for (const item of items) if (figure(item) > 0) top.offer(item);
  return top.sorted();
}
