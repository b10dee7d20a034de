/**
 * Pure functions that parse the response of GET /metrics (Prometheus text format), and derive rates and
 * quantiles from two samples.
 */

/**
 * One sample of a node's metrics, keyed by metric name. `sums` has each metric's total over all labels.
 * `buckets` has each histogram's counts by upper bound (the `le` label).
 */
export interface MetricsSample {
  readonly atMs: number;
  readonly sums: ReadonlyMap<string, number>;
  readonly buckets: ReadonlyMap<string, ReadonlyMap<number, number>>;
}

const LINE = /^([a-z_][\w]*)(?:\{(.*)\})? (\S+)$/i;
const BOUND = /\ble="([^"]+)"/;

export function parseMetrics(text: string, atMs: number): MetricsSample {
  const sums = new Map<string, number>();
  const buckets = new Map<string, Map<number, number>>();
  for (const line of text.split("\n")) {
    const [, name, labels = "", value] = LINE.exec(line) ?? [];
    if (name === undefined) continue;
    const number = Number(value);
    const bound = BOUND.exec(labels)?.[1];
    if (bound === undefined) sums.set(name, (sums.get(name) ?? 0) + number);
    else {
      const of = buckets.get(name) ?? new Map<number, number>();
      const upper = bound === "+Inf" ? Number.POSITIVE_INFINITY : Number(bound);
      buckets.set(name, of.set(upper, (of.get(upper) ?? 0) + number));
    }
  }
  return { atMs, sums, buckets };
}

export function sumOf({ sums }: MetricsSample, name: string): number {
  return sums.get(name) ?? 0;
}

/** Returns a counter's increase per second between two samples. */
export function rateOf(before: MetricsSample, now: MetricsSample, name: string): number {
  const seconds = (now.atMs - before.atMs) / 1_000;
  // Clamp the increase at 0, because counters reset when a node restarts.
  return seconds <= 0 ? 0 : Math.max(0, sumOf(now, name) - sumOf(before, name)) / seconds;
}

/**
 * Estimates a quantile (0 to 1) of the durations that a histogram recorded between two samples, in
 * milliseconds. The precision depends on the bucket sizes. Returns `null` if there were no observations.
 */
export function quantileOf(
  before: MetricsSample,
  now: MetricsSample,
  name: string,
  quantile: number,
): number | null {
  const key = `${name}_bucket`;
  const then = before.buckets.get(key);
  const counts = [...(now.buckets.get(key) ?? [])]
    .map(([bound, count]) => [bound, count - (then?.get(bound) ?? 0)] as const)
    .sort(([one], [other]) => one - other);
  const all = counts.at(-1)?.[1] ?? 0;
  if (all <= 0) return null;
  const place = all * quantile;
  let lower = 0;
  let below = 0;
  for (const [upper, count] of counts) {
    if (count >= place) {
      if (upper === Number.POSITIVE_INFINITY) return lower * 1_000;
      return (lower + ((upper - lower) * (place - below)) / Math.max(count - below, 1)) * 1_000;
    }
    lower = upper;
    below = count;
  }
  return lower * 1_000;
}
