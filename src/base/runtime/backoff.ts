/** Returns the backoff delay after `earlier` consecutive retries. It doubles from `firstMs` up to `maxMs`. */
export function exponentialBackoffMs(earlier: number, firstMs: number, maxMs: number): number {
  return Math.min(firstMs * 2 ** earlier, maxMs);
}
