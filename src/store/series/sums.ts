/**
 * Computes aggregates, such as the count, minimum and sum, for each time bucket (step) of a time series.
 * Partial aggregates can be merged, so those of older messages can be stored. This module does no I/O.
 */
import { firstIndex } from "../../../common/search.ts";
import { type ChangeStatistics, changesOf, NO_CHANGES } from "./counter-changes.ts";
import type { Increase } from "./counter-timing.ts";
import { assertFewSteps, finestStepMs, Grid, POINTS_MAX, type SeriesStep } from "./grid.ts";
import type { LocalTime } from "./local-time.ts";

export interface SeriesReading {
  readonly timeMs: number;
  readonly position: number;
  /** NaN if the message says that there is no value. Only a state and a counter have such readings. */
  readonly value: number;
}

/** Returns whether a reading says that there is no value, and so ends the value before it. */
export function isGap({ value }: SeriesReading): boolean {
  return Number.isNaN(value);
}

/**
 * The factor by which values are scaled before they are summed, so that sums of the largest numbers stay
 * finite. A power of two loses no precision.
 */
export const SCALE = 2 ** -48;

/** The aggregates that can be merged in any order. `sum` is multiplied by `SCALE`. */
interface Totals {
  count: number;
  min: number;
  max: number;
  first: SeriesReading;
  last: SeriesReading;
  sum: number;
}

/** The totals for a time-weighted mean, in which each value lasts until the next reading. */
interface Durations {
  /** The sum of each value times how long it lasted, multiplied by `SCALE`. */
  area: number;
  heldMs: number;
}

/**
 * The statistics of some readings, taken in time order. Either the first and the last have a value, or none
 * has, and `count` is 0.
 */
export interface RunStatistics extends Readonly<Totals & Durations>, ChangeStatistics {
  /** The longest interval between a value and the next reading. */
  readonly gapMs: number;
}

/** The aggregates of one time bucket. Those that depend on the order of readings are filled in last. */
export interface Sums extends Totals, Durations {
  readonly start: number;
  /** When a gap ended the value of `last`, or Infinity if none did. */
  endedMs: number;
  /** How much a counter rose, multiplied by `SCALE`. */
  increase: number;
  /** The bucket's shares of increases that reach beyond it, multiplied by `SCALE`, or `null` if there are none. */
  estimate: number | null;
  /** The largest absolute value from which `increase` was computed, which determines its precision. */
  magnitude: number;
}

/** Compares readings by time, and by stream position if their times are equal. */
export function byTime(one: SeriesReading, other: SeriesReading): number {
  return one.timeMs - other.timeMs || one.position - other.position;
}

/** Returns the statistics of consecutive readings without a value. */
export function gapRun(first: SeriesReading, last: SeriesReading): RunStatistics {
  return {
    count: 0,
    min: Number.NaN,
    max: Number.NaN,
    first,
    last,
    sum: 0,
    area: 0,
    heldMs: 0,
    gapMs: 0,
    ...NO_CHANGES,
  };
}

/**
 * Divides readings that are sorted with `byTime` into one run for each time bucket that has values, and one for
 * the gaps between two such runs. `endOf` returns the end of a bucket. A value lasts until the next reading, but
 * for at most `holdMs`.
 */
export function runsOf(
  readings: readonly SeriesReading[],
  endOf: (timeMs: number) => number = () => Number.POSITIVE_INFINITY,
  holdMs: number = Number.POSITIVE_INFINITY,
): RunStatistics[] {
  const runs: RunStatistics[] = [];
  const at = (index: number): SeriesReading => readings[index] as SeriesReading;
  for (let from = 0; from < readings.length;) {
    const first = at(from);
    let to = from + 1;
    if (isGap(first)) {
      while (to < readings.length && isGap(at(to))) to += 1;
      runs.push(gapRun(first, at(to - 1)));
    } else {
      const end = endOf(first.timeMs);
      to = Math.max(
        to,
        firstIndex(readings, ({ timeMs }) => timeMs >= end),
      );
      while (isGap(at(to - 1))) to -= 1;
      runs.push(statisticsOf(first, readings.slice(from, to), holdMs));
    }
    from = to;
  }
  return runs;
}

/** Computes the statistics of readings that begin with `first` and end with a value. */
function statisticsOf(
  first: SeriesReading,
  readings: readonly SeriesReading[],
  holdMs: number,
): RunStatistics {
  const values: number[] = [];
  const silencesMs: number[] = [];
  let last = first;
  let min = first.value;
  let max = first.value;
  let sum = 0;
  let area = 0;
  let heldMs = 0;
  let gapMs = 0;
  for (const reading of readings) {
    if (!isGap(last)) {
      const intervalMs = reading.timeMs - last.timeMs;
      area += last.value * SCALE * Math.min(holdMs, intervalMs);
      heldMs += Math.min(holdMs, intervalMs);
      gapMs = Math.max(gapMs, intervalMs);
      if (reading !== first) silencesMs.push(intervalMs);
    }
    last = reading;
    if (isGap(reading)) continue;
    values.push(reading.value);
    min = Math.min(min, reading.value);
    max = Math.max(max, reading.value);
    sum += reading.value * SCALE;
  }
  const { lastChange, fallen, changeBound, startsSlowly, endsSlowly } = changesOf(values, silencesMs);
  return {
    count: values.length,
    min,
    max,
    first,
    last,
    sum,
    area,
    heldMs,
    gapMs,
    lastChange,
    fallen,
    changeBound,
    startsSlowly,
    endsSlowly,
  };
}

function sumsOf(start: number, { count, min, max, first, last, sum }: Totals): Sums {
  const endedMs = Number.POSITIVE_INFINITY;
  return {
    start,
    count,
    min,
    max,
    first,
    last,
    sum,
    area: 0,
    heldMs: 0,
    endedMs,
    increase: 0,
    estimate: null,
    magnitude: 0,
  };
}

function join(sums: Totals, other: Totals): void {
  sums.count += other.count;
  sums.min = Math.min(sums.min, other.min);
  sums.max = Math.max(sums.max, other.max);
  if (byTime(other.first, sums.first) < 0) sums.first = other.first;
  if (byTime(other.last, sums.last) > 0) sums.last = other.last;
  sums.sum += other.sum;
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
  readonly #byStart = new Map<number, Sums>();
  firstMs = Number.POSITIVE_INFINITY;
  lastMs = Number.NEGATIVE_INFINITY;
  readonly #options: StepsOptions;
  /** The time bucket that was looked up last. The next lookup is usually for the same one. */
  #bucket = { start: 0, end: 0 };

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
    this.#byStart.clear();
    this.grid = new Grid({ ms }, this.#options.local);
    this.#bucket = { start: 0, end: 0 };
    this.add(finer);
  }

  /**
   * Groups readings (timestamped values) into time buckets, and returns each bucket's count, minimum, sum and
   * other aggregates. The readings must be sorted with `byTime`.
   */
  fold(readings: readonly SeriesReading[]): RunStatistics[] {
    return runsOf(readings, (timeMs) => this.endOf(timeMs), this.#options.holdMs);
  }

  /** Returns the end of the time bucket that contains `timeMs`. */
  endOf(timeMs: number): number {
    return this.#bucketAt(timeMs).end;
  }

  /** Returns the aggregates of the time bucket that contains `timeMs`, if it has readings. */
  at(timeMs: number): Sums | undefined {
    return this.#byStart.get(this.#bucketAt(timeMs).start);
  }

  /**
   * Merges the aggregates in `all`, each of which must lie in one time bucket, into this time series. Throws
   * `invalid_request` as soon as the series has too many points.
   */
  add(all: readonly Totals[]): void {
    for (const totals of all) {
      if (totals.count === 0) continue;
      const { start } = this.#bucketAt(totals.first.timeMs);
      const known = this.#byStart.get(start);
      if (known === undefined) this.#byStart.set(start, sumsOf(start, totals));
      else join(known, totals);
    }
    if (this.#byStart.size > POINTS_MAX) this.assertFew();
  }

  /**
   * Divides the part of a counter's increase that lies from `sinceMs` up to `beforeMs` among its time buckets.
   * Throws `invalid_request` as soon as the series has too many points.
   */
  addIncrease({ fromMs, toMs, from, to, previous }: Increase, sinceMs: number, beforeMs: number): void {
    const amount = to * SCALE - from * SCALE;
    const endMs = Math.min(toMs, beforeMs);
    for (let timeMs = Math.max(fromMs, sinceMs); timeMs < endMs;) {
      const sums = this.at(timeMs) ?? this.#addEmpty(timeMs, previous);
      const untilMs = Math.min(endMs, this.endOf(timeMs));
      const share = (untilMs - timeMs) / (toMs - fromMs);
      if (share === 1) sums.increase += amount;
      else sums.estimate = (sums.estimate ?? 0) + share * amount;
      sums.magnitude = Math.max(sums.magnitude, Math.abs(from), Math.abs(to));
      timeMs = untilMs;
    }
  }

  /** Adds a time bucket without readings, during which a counter was last known to be at `value`. */
  #addEmpty(timeMs: number, value: number): Sums {
    const { start } = this.#bucketAt(timeMs);
    const last = { timeMs, position: 0, value };
    const sums = sumsOf(start, { count: 0, min: value, max: value, first: last, last, sum: 0 });
    if (this.#byStart.set(start, sums).size > POINTS_MAX) this.assertFew();
    return sums;
  }

  assertFew(): void {
    assertFewSteps(this.firstMs, Math.max(this.lastMs, this.#options.lastMs), this.grid.step.ms);
  }

  inOrder(): Sums[] {
    return [...this.#byStart.values()].sort((a, b) => a.start - b.start);
  }

  #bucketAt(timeMs: number): { readonly start: number; readonly end: number } {
    if (timeMs < this.#bucket.start || timeMs >= this.#bucket.end) {
      const start = this.grid.startOf(timeMs);
      this.#bucket = { start, end: this.grid.next(start) };
    }
    return this.#bucket;
  }
}
