/**
 * Binary search for the first item that satisfies a predicate, such as `x >= 5` in a sorted array. Once the
 * predicate is true for an item, it must be true for all later items.
 */

/** Returns the first index below `count` for which `isPast` is true, or `count` if there is none. */
export function lowerBound(count: number, isPast: (index: number) => boolean): number {
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (isPast(middle)) high = middle;
    else low = middle + 1;
  }
  return low;
}

/** Returns the index of the first item for which `isPast` is true, or the array's length if there is none. */
export function firstIndex<Item>(ordered: readonly Item[], isPast: (item: Item) => boolean): number {
  return lowerBound(ordered.length, (index) => isPast(ordered[index] as Item));
}

/**
 * Returns the first index from `start` on whose item satisfies `isPast`, or the array's length. It uses
 * exponential search, so a result near `start` takes few comparisons even in a long array.
 */
export function firstIndexFrom<Item>(
  ordered: readonly Item[],
  start: number,
  isPast: (item: Item) => boolean,
): number {
  let low = start;
  let step = 1;
  while (low + step <= ordered.length && !isPast(ordered[low + step - 1] as Item)) {
    low += step;
    step *= 2;
  }
  return (
    low +
    lowerBound(Math.min(step - 1, ordered.length - low), (index) => isPast(ordered[low + index] as Item))
  );
}
