/**
 * Functions for lists that are usually empty, such as the queues of a client. An empty array takes 32 bytes,
 * and its first `push` reserves 150 more, so all empty lists share one array instead.
 *
 * The functions may modify the list that they are given. The caller must replace it with the result, and
 * must not use an earlier reference to it. To keep the items, copy the list or replace it with `EMPTY`.
 */

/** The shared empty list. It is not frozen, because V8 iterates over frozen arrays on a slower path. */
export const EMPTY: readonly never[] = [];

/** Adds `item` at the end of `list`, and returns the list. */
export function append<Item>(list: readonly Item[], item: Item): readonly Item[] {
  if (list.length === 0) return [item];
  (list as Item[]).push(item);
  return list;
}

/** Removes the first `count` items from `list`, and returns the list. */
export function dropFirst<Item>(list: readonly Item[], count = 1): readonly Item[] {
  if (count >= list.length) return EMPTY;
  if (count !== 1) return list.slice(count);
  (list as Item[]).shift();
  return list;
}

/** Removes the item at `index` from `list`, and returns the list. */
export function dropAt<Item>(list: readonly Item[], index: number): readonly Item[] {
  if (list.length === 1) return EMPTY;
  (list as Item[]).splice(index, 1);
  return list;
}
