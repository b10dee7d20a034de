/**
 * Divides time into the steps (buckets) of a time series, aligned to the Unix epoch in UTC or to the calendar
 * of a time zone. This module does no I/O.
 */
import { lowerBound } from "../../../common/search.ts";
import { DAY_MS, formatDurationMs } from "../../../common/units.ts";
import { JangadaError } from "../../base/errors.ts";
import type { LocalTime } from "./local-time.ts";

/** The maximum number of points in a time series, which is enough for a week at one point per minute. */
export const POINTS_MAX = 11_000;
/**
 * The maximum number of time buckets when a time series query specifies no bucket width (step). The narrowest
 * width that stays within this number is chosen.
 */
export const DEFAULT_STEPS_MAX = 500;

const HOUR_MS = 3_600_000;
const WEEK_MS = 7 * DAY_MS;
/**
 * The last Monday before the Unix epoch. If a time series has a time zone, its weekly steps are aligned to
 * this day. Otherwise they are aligned to the epoch, which was a Thursday.
 */
const MONDAY_MS = -3 * DAY_MS;

/**
 * The step sizes that may be chosen automatically. Each is a multiple of the previous size, so aggregates can
 * be merged into larger steps without reading the messages again.
 */
const DEFAULT_STEPS_MS: readonly number[] = [
  ...[1, 10, 100, 1_000, 5_000, 10_000, 30_000],
  ...[1, 5, 10, 30, 60, 180, 360, 720].map((minutes) => minutes * 60_000),
  ...[1, 7, 28].map((days) => days * DAY_MS),
];
const LONGEST_STEP_MS = 364 * DAY_MS;

export interface SeriesStep {
  /** The length of the step in milliseconds. For a step in months, it is a nominal length. */
  readonly ms: number;
  readonly months?: number;
}

export function monthsStep(months: number): SeriesStep {
  return { months, ms: (365 * Math.floor(months / 12) + 30 * (months % 12)) * DAY_MS };
}

function stepsBetween(firstMs: number, lastMs: number, stepMs: number): number {
  return Math.floor(lastMs / stepMs) - Math.floor(firstMs / stepMs) + 1;
}

export function finestStepMs(firstMs: number, lastMs: number, stepsMax = DEFAULT_STEPS_MAX): number {
  return DEFAULT_STEPS_MS.find((ms) => stepsBetween(firstMs, lastMs, ms) <= stepsMax) ?? LONGEST_STEP_MS;
}

/**
 * Throws `invalid_request` if a time series from `firstMs` through `lastMs`, with one point every `stepMs`,
 * would have more than `POINTS_MAX` points.
 */
export function assertFewSteps(firstMs: number, lastMs: number, stepMs: number): void {
  const steps = stepsBetween(firstMs, lastMs, stepMs);
  if (steps <= POINTS_MAX) return;
  const enough = formatDurationMs(finestStepMs(firstMs, lastMs, POINTS_MAX));
  throw new JangadaError(
    "invalid_request",
    `too many points: this range has ${steps} steps of ${formatDurationMs(stepMs)}, and a series has at most ${POINTS_MAX}; ask for a step of ${enough}, for a shorter range, or for no step`,
  );
}

export class Grid {
  readonly step: SeriesStep;
  readonly #local: LocalTime;

  constructor(step: SeriesStep, local: LocalTime) {
    this.step = step;
    this.#local = local;
  }

  /** Returns the start time of the time series bucket that contains `timeMs`. */
  startOf(timeMs: number): number {
    const offset = this.#local.offsetAt(timeMs);
    const localStart = this.#floor(timeMs + offset);
    let start = localStart - offset;
    if (this.#local.zone === null) return start;
    if (this.#local.offsetAt(start) !== offset) {
      const from = start;
      start += this.#firstOf(timeMs - from, (ms) => this.#local.offsetAt(from + ms) === offset);
    }
    const earlier = this.#local.offsetAt(start - 1);
    // When daylight saving time ends, one local hour occurs twice. Time buckets of an hour or less keep the
    // two occurrences apart. A longer bucket, such as a day, contains both.
    const continuesStep =
      earlier !== offset && this.step.ms > HOUR_MS && this.#floor(start - 1 + earlier) === localStart;
    return continuesStep ? this.startOf(start - 1) : start;
  }

  /** Returns the start of the step after the step that begins at `start`. */
  next(start: number): number {
    let next = start;
    for (let steps = 1; next === start; steps += 1) next = this.startOf(start + steps * this.step.ms);
    for (let before = this.startOf(next - 1); before > start; before = this.startOf(next - 1)) next = before;
    return next;
  }

  /**
   * Finds when a time zone's UTC offset changes, by binary search. Returns the first number of milliseconds,
   * from 0 to `spanMs`, for which `isPast` is true.
   *
   * Offsets change only at whole seconds, so the search counts in seconds where possible. A long span in
   * milliseconds would overflow the 32-bit indexes of `lowerBound`.
   */
  #firstOf(spanMs: number, isPast: (ms: number) => boolean): number {
    const unit = this.step.ms % 1_000 === 0 ? 1_000 : 1;
    return unit * lowerBound(Math.min(2 ** 31 - 1, Math.floor(spanMs / unit)), (nth) => isPast(nth * unit));
  }

  #floor(localMs: number): number {
    const { ms, months } = this.step;
    if (months !== undefined) {
      const date = new Date(localMs);
      const month = 12 * date.getUTCFullYear() + date.getUTCMonth();
      return Date.UTC(1970, month - (month % months) - 12 * 1970);
    }
    const fromMs = this.#local.zone !== null && ms % WEEK_MS === 0 ? MONDAY_MS : 0;
    return fromMs + ms * Math.floor((localMs - fromMs) / ms);
  }
}
