/** Holds what a subscriber has received, until a row takes it. */
export class Inbox<Item = string> {
  readonly #items: Item[] = [];
  #wake = (): void => undefined;
  #failure: Error | undefined;

  push(item: Item): void {
    this.#items.push(item);
    this.#wake();
  }

  /** Makes `take` reject instead of waiting for items that cannot come. */
  end(failure = new Error("the subscriber's connection ended")): void {
    this.#failure ??= failure;
    this.#wake();
  }

  /** Removes and returns the next `count` items, once they have arrived. */
  async take(count = 1): Promise<Item[]> {
    while (this.#items.length < count) {
      if (this.#failure !== undefined) throw this.#failure;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
    return this.#items.splice(0, count);
  }

  /** Takes as many items as are expected, and returns whether they are the expected ones, in any order. */
  async gets(...expected: readonly Item[]): Promise<boolean> {
    return areSame(await this.take(expected.length), expected);
  }
}

/** Returns whether two lists have the same texts, in any order. */
export function areSame<Item>(one: readonly Item[], other: readonly Item[]): boolean {
  return [...one].sort().join("\n") === [...other].sort().join("\n");
}

/** Returns the items of an iterable, up to `limit`. */
export async function collect<Item>(items: AsyncIterable<Item>, limit = Infinity): Promise<Item[]> {
  const found: Item[] = [];
  for await (const item of items) if (found.push(item) >= limit) break;
  return found;
}
