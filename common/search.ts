/** Binary search. The predicate must be false for a first part of the range and true for the rest. */

/** The first index below `count` for which `isPast` holds; `count` when there is none. */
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

/** The index of the first item for which `isPast` holds; the length when there is none. */
export function firstIndex<Item>(ordered: readonly Item[], isPast: (item: Item) => boolean): number {
  return lowerBound(ordered.length, (index) => isPast(ordered[index] as Item));
}

/** As `firstIndex`, among the items from `start` on. The steps double, so a near answer takes few comparisons in a long list. */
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
