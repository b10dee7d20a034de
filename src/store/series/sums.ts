/** What a series knows of the readings in one step. The sums of two runs of readings can be joined, so those of the past can be kept. Pure. */
import { assertFewSteps, finestStepMs, Grid, POINTS_MAX, type Step } from "./grid.js";
import type { LocalTime } from "./local-time.js";

export interface Reading {
  readonly timeMs: number;
  readonly position: number;
  readonly value: number;
}

/** Keeps a sum of the largest numbers finite. A power of two changes no digit. */
export const SCALE = 2 ** -48;
/** A meter that falls by less has been corrected, or jitters. To count it from zero would add its whole reading. */
const RESET_SHARE = 0.1;

export interface Sums {
  readonly start: number;
  count: number;
  min: number;
  max: number;
  first: Reading;
  last: Reading;
  /** These three are multiplied by `SCALE`. The last two, and `heldMs`, run from the first reading to the last. */
  sum: number;
  increase: number;
  area: number;
  heldMs: number;
  /** Runs that overlap in time were joined, so `increase`, `area` and `heldMs` are wrong. */
  isMixed: boolean;
}

/** By time, and at one time in the order of the stream. */
export function byTime(one: Reading, other: Reading): number {
  return one.timeMs - other.timeMs || one.position - other.position;
}

/** How far a counter has gone, multiplied by `SCALE`. */
export function riseOf({ value: before }: Reading, { value }: Reading): number {
  const isReset = value < before - RESET_SHARE * Math.abs(before);
  return value * SCALE - (isReset ? 0 : before * SCALE);
}

function sumsOf(start: number, reading: Reading): Sums {
  const { value } = reading;
  return {
    ...{ start, count: 1, min: value, max: value, first: reading, last: reading },
    ...{ sum: value * SCALE, increase: 0, area: 0, heldMs: 0, isMixed: false },
  };
}

/** Adds the time between two neighbours. */
function bridge(sums: Sums, before: Reading, after: Reading, holdMs: number): void {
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
  /** Without it the step grows with the time that the values span, from `leastStepMs` on. */
  readonly step: Step | null;
  readonly leastStepMs: number;
  readonly local: LocalTime;
  readonly holdMs: number;
  /** The end of the range, by which a refusal names a step that would do. */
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

  /** To be called before readings of this time are folded or added. */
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

  /** Takes readings in the order of `byTime`. */
  fold(readings: readonly Reading[]): Sums[] {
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

  /** Takes sums of this step or of a finer one, and leaves them as they are. Throws `invalid_request` at the first point too many. */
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
