/** Helpers for reading subscriptions. */

/** Collects the first `count` items, or all of them. */
export async function read<Item>(
  items: AsyncIterable<Item>,
  count = Number.POSITIVE_INFINITY,
): Promise<Item[]> {
  const taken: Item[] = [];
  for await (const item of items) {
    taken.push(item);
    if (taken.length === count) break;
  }
  return taken;
}

/** Reads in the background. `items` grows, and `failure` is set if the loop throws. */
export function collect<Item>(source: AsyncIterable<Item>): { readonly items: Item[]; failure?: unknown } {
  const result: ReturnType<typeof collect<Item>> = { items: [] };
  const run = async (): Promise<void> => {
    for await (const item of source) result.items.push(item);
  };
  run().catch((failure) => Object.assign(result, { failure }));
  return result;
}
