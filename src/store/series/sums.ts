/**
 * The aggregates of the readings in each step of a time series. The aggregates of two ranges of readings can
 * be merged, so those of older messages can be cached. This module does no I/O.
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
 * The fraction by which a counter must fall to count as reset. A smaller drop is a correction or jitter, and
 * treating it as a reset would add the meter's whole reading.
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
   * `sum`, `increase` and `area` are multiplied by `SCALE`. `increase`, `area` and `heldMs` cover the time
   * from the step's first reading to its last.
   */
  sum: number;
  increase: number;
  area: number;
  heldMs: number;
  /**
   * Whether aggregates that overlap in time were merged, which makes `increase`, `area` and `heldMs` invalid.
   */
  isMixed: boolean;
}

/** Compares readings by time, and by stream position if their times are equal. */
export function byTime(one: SeriesReading, other: SeriesReading): number {
  return one.timeMs - other.timeMs || one.position - other.position;
}

/**
 * Returns a counter's increase between two readings, multiplied by `SCALE`. After a reset, it counts from
 * zero.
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

/** Adds the interval between two consecutive readings to `increase`, `area` and `heldMs`. */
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
   * The requested step size. If it is `null`, the step starts at `leastStepMs` and grows with the time span
   * of the values.
   */
  readonly step: SeriesStep | null;
  readonly leastStepMs: number;
  readonly local: LocalTime;
  readonly holdMs: number;
  /** The end of the queried range. The "too many points" error uses it to suggest a large enough step. */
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
   * Extends the covered time span, and enlarges an automatic step size if necessary. Call it before `fold` or
   * `add` gets readings from that span.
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

  /** Aggregates readings into one `Sums` per step. The readings must be sorted with `byTime`. */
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
   * Merges in aggregates of the same or a smaller step size, without modifying them. Throws `invalid_request`
   * as soon as there are too many points.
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
