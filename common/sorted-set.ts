/** A set that keeps its items sorted, so that a page of them costs the same however many there are. */
import { firstIndex } from "./search.ts";

/** The maximum number of items in one sorted array, which bounds the cost of an insertion. */
const RUN_MAX = 512;

/** Compares strings by UTF-16 code units. */
export function compareStrings(one: string, other: string): number {
  return one < other ? -1 : Number(one !== other);
}

/** A sorted set, which costs 8 to 16 bytes an item. Items that compare as equal count as the same item. */
export class SortedSet<Item> {
  readonly #order: (one: Item, other: Item) => number;
  /** The items in order, split into arrays. No array is empty. */
  readonly #runs: Item[][] = [];
  /**
   * The arrays of `#runs` that an iterator from `snapshot()` may still be reading. `add` and `remove` change a copy
   * of such an array, so that the iterator does not see the change.
   */
  #shared: WeakSet<readonly Item[]> | null = null;

  /** An item's place in `order` must not change while the item is in the set. */
  constructor(order: (one: Item, other: Item) => number) {
    this.#order = order;
  }

  /** Inserts an item, unless it is already present. */
  add(item: Item): void {
    const { at, place, isPresent } = this.#find(item);
    if (isPresent) return;
    const run = this.#writable(at);
    run.splice(place, 0, item);
    if (run.length > RUN_MAX) this.#runs.splice(at + 1, 0, run.splice(RUN_MAX / 2));
  }

  remove(item: Item): void {
    const { at, place, isPresent } = this.#find(item);
    if (!isPresent) return;
    const run = this.#writable(at);
    run.splice(place, 1);
    if (run.length === 0) this.#runs.splice(at, 1);
  }

  /**
   * Yields the items from the first one for which `isPast` is true. It must be true for all later items too. The
   * set must not change meanwhile.
   */
  *from(isPast: (item: Item) => boolean): Iterable<Item> {
    let { at, place } = this.#first(isPast);
    for (let run = this.#runs[at]; run !== undefined; run = this.#runs[++at], place = 0)
      for (; place < run.length; place += 1) yield run[place] as Item;
  }

  /** Returns the present items in order, for one iteration that later changes do not affect. It copies no item. */
  snapshot(): Iterable<Item> {
    this.#shared = new WeakSet(this.#runs);
    return itemsOf([...this.#runs]);
  }

  /**
   * Finds the first item for which `isPast` is true, by binary search. It is `#runs[at][place]`. If there is none,
   * the result points just past the last item.
   */
  #first(isPast: (item: Item) => boolean): { at: number; place: number } {
    const found = firstIndex(this.#runs, (run) => isPast(run[run.length - 1] as Item));
    const at = Math.max(0, Math.min(found, this.#runs.length - 1));
    return { at, place: firstIndex(this.#runs[at] ?? [], isPast) };
  }

  #find(item: Item): { at: number; place: number; isPresent: boolean } {
    const { at, place } = this.#first((other) => this.#order(other, item) >= 0);
    const other = this.#runs[at]?.[place];
    return { at, place, isPresent: other !== undefined && this.#order(other, item) === 0 };
  }

  #writable(at: number): Item[] {
    const run = this.#runs[at] ?? [];
    const own = this.#shared?.has(run) ? [...run] : run;
    this.#runs[at] = own;
    return own;
  }
}

function* itemsOf<Item>(runs: readonly (readonly Item[])[]): Iterable<Item> {
  for (const run of runs) yield* run;
}
