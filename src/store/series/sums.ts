/**
 * Computes aggregates, such as the count, minimum and sum, for each time bucket (step) of a time series.
 * Partial aggregates can be merged, so those of older messages can be cached. This module does no I/O.
 */
import { assertFewSteps, finestStepMs, Grid, POINTS_MAX, type SeriesStep } from "./grid.js";
import type { LocalTime } from "./local-time.js";

export interface SeriesReading {
  readonly timeMs: number;
  readonly position: number;
  readonly value: number;
}

/**
 * The factor by which values are scaled before they are summed, so that sums of the largest numbers stay
 * finite. A power of two loses no precision.
 */
export const SCALE = 2 ** -48;
/**
 * The fraction by which a counter, such as an energy meter, must fall to count as reset to zero. After a
 * reset, the whole new value counts as an increase. Without this threshold, jitter from 1000 to 999 would be
 * reported as an increase of 999.
 */
const RESET_RATIO = 0.1;

export interface Sums {
  readonly start: number;
  count: number;
  min: number;
  max: number;
  first: SeriesReading;
  last: SeriesReading;
  /**
   * The totals of this time bucket, from its first reading to its last:
   * - `sum`: the sum of the values.
   * - `increase`: how much the value rose, if it is a counter such as an energy meter.
   * - `area`: the sum of each value times how long it lasted.
   * - `heldMs`: the sum of those durations.
   *
   * The first three are scaled down by the factor `SCALE` to prevent overflow.
   */
  sum: number;
  increase: number;
  area: number;
  heldMs: number;
  /**
   * Whether this time bucket was merged from sets of readings that interleave in time. The fields that depend
   * on the order of readings (`increase`, `area` and `heldMs`) are then invalid.
   */
  isMixed: boolean;
}

/** Compares readings by time, and by stream position if their times are equal. */
export function byTime(one: SeriesReading, other: SeriesReading): number {
  return one.timeMs - other.timeMs || one.position - other.position;
}

/**
 * Returns a counter's increase from one reading to the next. If the counter was reset in between, the
 * increase is its whole new value. The result is multiplied by `SCALE` to prevent overflow in sums.
 */
export function riseOf({ value: before }: SeriesReading, { value }: SeriesReading): number {
  const isReset = value < before - RESET_RATIO * Math.abs(before);
  return value * SCALE - (isReset ? 0 : before * SCALE);
}

function sumsOf(start: number, reading: SeriesReading): Sums {
  const { value } = reading;
  return {
    ...{ start, count: 1, min: value, max: value, first: reading, last: reading },
    ...{ sum: value * SCALE, increase: 0, area: 0, heldMs: 0, isMixed: false },
  };
}

/**
 * Adds the interval between two consecutive readings to a time bucket's totals: the counter's increase, and
 * the integral of the value over time. The earlier value counts until the later reading, but for at most
 * `holdMs`.
 */
function bridge(sums: Sums, before: SeriesReading, after: SeriesReading, holdMs: number): void {
  const heldMs = Math.min(holdMs, after.timeMs - before.timeMs);
  sums.increase += riseOf(before, after);
  sums.area += before.value * SCALE * heldMs;
  sums.heldMs += heldMs;
}

function join(sums: Sums, other: Sums, holdMs: number): void {
  if (byTime(sums.last, other.first) < 0) bridge(sums, sums.last, other.first, holdMs);
  else if (byTime(other.last, sums.first) < 0) bridge(sums, other.last, sums.first, holdMs);
  else sums.isMixed = true;
  sums.count += other.count;
  sums.min = Math.min(sums.min, other.min);
  sums.max = Math.max(sums.max, other.max);
  if (byTime(other.first, sums.first) < 0) sums.first = other.first;
  if (byTime(other.last, sums.last) > 0) sums.last = other.last;
  sums.sum += other.sum;
  sums.increase += other.increase;
  sums.area += other.area;
  sums.heldMs += other.heldMs;
  sums.isMixed ||= other.isMixed;
}

export interface StepsOptions {
  /**
   * The requested width of the time series' buckets, or `null` to choose it automatically. An automatic width
   * starts at `leastStepMs`, and grows as the readings cover a longer period.
   */
  readonly step: SeriesStep | null;
  readonly leastStepMs: number;
  readonly local: LocalTime;
  readonly holdMs: number;
  /**
   * The end of the time series query's period. It is used to suggest a wide enough time bucket in the "too
   * many points" error.
   */
  readonly lastMs: number;
}

export class Steps {
  grid: Grid;
  readonly byStart = new Map<number, Sums>();
  firstMs = Number.POSITIVE_INFINITY;
  lastMs = Number.NEGATIVE_INFINITY;
  readonly #options: StepsOptions;

  constructor(options: StepsOptions) {
    this.#options = options;
    this.grid = new Grid(options.step ?? { ms: options.leastStepMs }, options.local);
  }

  /**
   * Extends the period that the time series covers to include `firstMs` through `lastMs`. If the bucket width
   * is automatic, it merges the buckets into wider ones as needed. Call it before aggregating readings from
   * that period.
   */
  widen(firstMs: number, lastMs: number): void {
    this.firstMs = Math.min(this.firstMs, firstMs);
    this.lastMs = Math.max(this.lastMs, lastMs);
    if (this.#options.step !== null) return;
    const ms = finestStepMs(this.firstMs, this.lastMs);
    if (ms <= this.grid.step.ms) return;
    const finer = this.inOrder();
    this.byStart.clear();
    this.grid = new Grid({ ms }, this.#options.local);
    this.add(finer);
  }

  /**
   * Groups readings (timestamped values) into time buckets, and returns each bucket's count, minimum, sum and
   * other aggregates. The readings must be sorted with `byTime`.
   */
  fold(readings: readonly SeriesReading[]): Sums[] {
    const all: Sums[] = [];
    let sums: Sums | undefined;
    let endMs = 0;
    for (const reading of readings) {
      const { timeMs, value } = reading;
      if (sums === undefined || timeMs >= endMs) {
        sums = sumsOf(this.grid.startOf(timeMs), reading);
        endMs = this.grid.next(sums.start);
        all.push(sums);
        continue;
      }
      bridge(sums, sums.last, reading, this.#options.holdMs);
      sums.count += 1;
      sums.min = Math.min(sums.min, value);
      sums.max = Math.max(sums.max, value);
      sums.sum += value * SCALE;
      sums.last = reading;
    }
    return all;
  }

  /**
   * Merges the aggregates in `all` into this time series' buckets, without modifying `all`. Their buckets
   * must not be wider than the series' own. Throws `invalid_request` as soon as the series has too many
   * points.
   */
  add(all: readonly Sums[]): void {
    for (const sums of all) {
      const start = this.grid.startOf(sums.start);
      const known = this.byStart.get(start);
      if (known === undefined) this.byStart.set(start, { ...sums, start });
      else join(known, sums, this.#options.holdMs);
    }
    if (this.byStart.size > POINTS_MAX) this.assertFew();
  }

  assertFew(): void {
    assertFewSteps(this.firstMs, Math.max(this.lastMs, this.#options.lastMs), this.grid.step.ms);
  }

  inOrder(): Sums[] {
    return [...this.byStart.values()].sort((a, b) => a.start - b.start);
  }
}
