/**
 * Converts the aggregates of each time bucket, such as count and sum, into the points that a time series
 * query returns. The functions are pure.
 */
import type { Grid } from "./grid.ts";
import { SCALE, type SeriesReading, type Sums } from "./sums.ts";

export const KINDS = ["reading", "counter", "state"] as const;
export type SeriesKind = (typeof KINDS)[number];

export type AggregatedPoint = Readonly<Record<"time" | "count" | "min" | "max" | "mean" | "last", number>> &
  Readonly<Partial<Record<"sum" | "increase" | "integral", number>>> & { readonly estimated?: boolean };

export interface Shape {
  readonly kind: SeriesKind;
  readonly hasSum: boolean;
  readonly holdMs: number;
  /**
   * The start of the period to produce points for, which ends at `endMs`. Used only for a time series of kind
   * "state", whose values last through time buckets without readings.
   */
  readonly sinceMs: number;
  readonly endMs: number;
}

/** A value that is carried into later time buckets, until `endedMs` at the latest. */
export type Carried = Pick<SeriesReading, "timeMs" | "value"> & Pick<Sums, "endedMs">;

const HOUR_MS = 3_600_000;
/**
 * The number of significant digits that are trusted in a counter's readings. The difference of two readings
 * is rounded to that precision, which removes floating-point noise.
 */
const DIGITS = 14;

/**
 * Converts the aggregates of each time bucket (`all`) into the points of a time series. `prior` is the last
 * reading before the queried period, from which a lasting state continues.
 */
export function* pointsOf(
  all: readonly Sums[],
  prior: Carried | null,
  grid: Grid,
  shape: Shape,
): Generator<AggregatedPoint> {
  if (shape.kind === "state") return yield* statePoints(all, prior, grid, shape);
  for (const sums of all) {
    const { start: time, count, min, max, last } = sums;
    const mean = count === 0 ? last.value : meanOf(sums.sum / count, min, max);
    const point = { time, count, min, max, mean, last: last.value };
    if (shape.kind === "counter")
      yield { ...point, increase: increaseOf(sums), ...(sums.estimate !== null && { estimated: true }) };
    else yield shape.hasSum ? { ...point, sum: unscaled(sums.sum) } : point;
  }
}

function* statePoints(
  all: readonly Sums[],
  prior: Carried | null,
  grid: Grid,
  { holdMs, sinceMs, endMs }: Shape,
): Generator<AggregatedPoint> {
  const heldMs = (reading: Carried | null, fromMs: number, toMs: number): number =>
    reading === null ? 0 : Math.max(0, Math.min(toMs, reading.endedMs, reading.timeMs + holdMs) - fromMs);
  let held = prior;
  let at = 0;
  let time = heldMs(prior, sinceMs, endMs) > 0 ? grid.startOf(sinceMs) : all[0]?.start;
  while (time !== undefined) {
    const next = grid.next(time);
    const toMs = Math.min(next, endMs);
    const own = all[at]?.start === time ? all[at++] : undefined;
    const inMs = heldMs(held, Math.max(time, sinceMs), own?.first.timeMs ?? toMs);
    const carried = held?.value ?? 0;
    if (own !== undefined) held = { ...own.last, endedMs: own.endedMs };
    const outMs = own === undefined ? 0 : heldMs(held, own.last.timeMs, toMs);
    const values = [...(inMs > 0 ? [carried] : []), ...(own === undefined ? [] : [own.min, own.max])];
    const min = Math.min(...values);
    const max = Math.max(...values);
    const last = own?.last.value ?? carried;
    const area = carried * SCALE * inMs + (own?.area ?? 0) + last * SCALE * outMs;
    const wholeMs = inMs + (own?.heldMs ?? 0) + outMs;
    const mean = wholeMs === 0 ? last : meanOf(area / wholeMs, min, max);
    yield { time, count: own?.count ?? 0, min, max, mean, last, integral: unscaled(area / HOUR_MS) };
    time = heldMs(held, next, endMs) > 0 ? next : all[at]?.start;
  }
}

/** Returns how much a counter, such as an energy meter, rose in one time bucket. */
function increaseOf({ increase, estimate, magnitude }: Sums): number {
  const gained = unscaled(increase + (estimate ?? 0));
  // Round off floating-point noise, so that 103.1 - 103 gives 0.1 and not 0.09999999999999432.
  return Number(gained.toFixed(Math.min(100, Math.max(0, DIGITS - Math.ceil(Math.log10(magnitude))))));
}

/**
 * Converts a mean back to its real magnitude; values are multiplied by `SCALE` before summing to prevent
 * overflow. The result is clamped, so that rounding errors cannot put it outside `min` and `max`.
 */
function meanOf(scaled: number, min: number, max: number): number {
  return Math.min(max, Math.max(min, scaled / SCALE));
}

/**
 * Converts a sum back to its real magnitude; values are multiplied by `SCALE` before summing to prevent
 * overflow. The result is clamped to a finite number, because JSON cannot represent infinity.
 */
function unscaled(scaled: number): number {
  return meanOf(scaled, -Number.MAX_VALUE, Number.MAX_VALUE);
}
