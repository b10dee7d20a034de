/** The call order of unfinished writes, as doubly linked lists. A write is in one list for each of its topics. */

export interface Queued {
  /** Whether later items need not wait for this one. It then leaves each list as soon as it is first there. */
  readonly isIgnored: boolean;
  /** Called when the item has become the first of a list. */
  onFirst(): void;
}

interface Link<Item extends Queued> {
  readonly place: Place<Item>;
  readonly list: List<Item>;
  previous: Link<Item> | undefined;
  next: Link<Item> | undefined;
}

/** One topic's items, with the totals that are limited. */
export class List<Item extends Queued> {
  first: Link<Item> | undefined;
  last: Link<Item> | undefined;
  writes = 0;
  bytes = 0;
  readonly onEmpty: () => void;

  constructor(onEmpty: () => void) {
    this.onEmpty = onEmpty;
  }
}

/** One item's position in the lists of its topics. */
export class Place<Item extends Queued> {
  readonly #item: Item;
  #links: readonly Link<Item>[];

  /** Appends an item to each list. */
  constructor(lists: readonly List<Item>[], item: Item) {
    this.#item = item;
    this.#links = lists.map((list) => {
      const link: Link<Item> = { place: this, list, previous: list.last, next: undefined };
      if (list.last === undefined) list.first = link;
      else list.last.next = link;
      list.last = link;
      return link;
    });
  }

  get lists(): readonly List<Item>[] {
    return this.#links.map(({ list }) => list);
  }

  /** The first item of each list in which this one has to wait. */
  get blockers(): readonly Item[] {
    return this.#links.flatMap(({ previous, list: { first } }) =>
      previous && first ? first.place.#item : [],
    );
  }

  /** Yields the earlier or later items of the first list that are not ignored, nearest first. */
  *neighbours(side: "previous" | "next"): Generator<Item, void, void> {
    for (let link = this.#links[0]?.[side]; link !== undefined; link = link[side])
      if (!link.place.#item.isIgnored) yield link.place.#item;
  }

  remove(): void {
    for (const link of this.#links) Place.#unlink(link);
  }

  static #unlink<Item extends Queued>(removed: Link<Item>): void {
    for (let link: Link<Item> | undefined = removed; link !== undefined;) {
      const { place, list, previous, next }: Link<Item> = link;
      place.#links = place.#links.filter((other) => other !== link);
      if (previous === undefined) list.first = next;
      else previous.next = next;
      if (next === undefined) list.last = previous;
      else next.previous = previous;
      if (list.first === undefined) list.onEmpty();
      if (previous !== undefined || next === undefined) return;
      next.place.#item.onFirst();
      link = next.place.#item.isIgnored ? next : undefined;
    }
  }
}
