/** The points of a series: values summed up by steps of time, which are counted from 1970. Pure. */
import { DAY_MS, formatDurationMs, readDuration } from "../../../config/units.js";
import { JangadaError } from "../../../errors.js";
import { refuseDoubt } from "../../duration-rules.js";

/** A week by the minute fits. */
export const POINTS_MAX = 11_000;
/** Without a given step, the values span at most so many steps. */
export const DEFAULT_STEPS_MAX = 500;
export const STEP_RULE = "a duration with a unit, such as 10s, 5m, 1h or 1d";

/** Each is a multiple of the one before, so points can be merged into those of the next step without reading again. */
const DEFAULT_STEPS_MS: readonly number[] = [
  ...[1, 10, 100, 1_000, 5_000, 10_000, 30_000],
  ...[1, 5, 10, 30, 60, 180, 360, 720].map((minutes) => minutes * 60_000),
  ...[1, 7, 28].map((days) => days * DAY_MS),
];
const LONGEST_STEP_MS = 364 * DAY_MS;

/** Keeps a sum of the largest numbers finite. A power of two changes no digit. */
const SUM_SCALE = 2 ** -40;

export type Point = Readonly<Record<"time" | "count" | "min" | "max" | "mean" | "last", number>>;
type Sums = Record<"time" | "count" | "min" | "max" | "scaledSum" | "last", number>;

/** Throws `invalid_request`. */
export function stepMsOf(text: string): number {
  const invalid = (cause: string): JangadaError => new JangadaError("invalid_request", `?step= ${cause}`);
  const stepMs = readDuration(text, { plain: "s" }, refuseDoubt("?step="));
  if (stepMs === undefined) throw invalid(`is ${STEP_RULE}`);
  if (stepMs === 0) throw invalid("is at least 1ms");
  if (!/[a-z]/i.test(text)) throw invalid(`needs a unit, such as ${Number(text)}s or ${Number(text)}m`);
  return stepMs;
}

function stepsBetween(firstMs: number, lastMs: number, stepMs: number): number {
  return Math.floor(lastMs / stepMs) - Math.floor(firstMs / stepMs) + 1;
}

function finestStepMs(firstMs: number, lastMs: number, stepsMax: number): number {
  return DEFAULT_STEPS_MS.find((ms) => stepsBetween(firstMs, lastMs, ms) <= stepsMax) ?? LONGEST_STEP_MS;
}

/** Throws `invalid_request` if the time from `firstMs` through `lastMs` has too many steps. */
export function assertFewSteps(firstMs: number, lastMs: number, stepMs: number): void {
  const steps = stepsBetween(firstMs, lastMs, stepMs);
  if (steps <= POINTS_MAX) return;
  const enough = formatDurationMs(finestStepMs(firstMs, lastMs, POINTS_MAX));
  throw new JangadaError(
    "invalid_request",
    `too many points: this range has ${steps} steps of ${formatDurationMs(stepMs)}, and a series has at most ${POINTS_MAX}; ask for a step of ${enough}, for a shorter range, or for no step`,
  );
}

export class Points {
  readonly #isStepGiven: boolean;
  readonly #lastMs: number;
  #stepMs: number;
  readonly #sums: Sums[] = [];

  /** Without `stepMs` the step grows with the time that the values span. `lastMs` is the end of the range. */
  constructor(stepMs: number | undefined, lastMs: number) {
    this.#isStepGiven = stepMs !== undefined;
    this.#stepMs = stepMs ?? 1;
    this.#lastMs = lastMs;
  }

  get stepMs(): number {
    return this.#stepMs;
  }

  /** Times must not fall, and those of the log never do. Throws `invalid_request` at the first point too many. */
  add(timeMs: number, value: number): void {
    const firstMs = this.#sums[0]?.time ?? timeMs;
    if (!this.#isStepGiven && stepsBetween(firstMs, timeMs, this.#stepMs) > DEFAULT_STEPS_MAX) {
      this.#stepMs = finestStepMs(firstMs, timeMs, DEFAULT_STEPS_MAX);
      for (const finer of this.#sums.splice(0)) this.#merge(finer);
    }
    this.#merge({
      time: timeMs,
      count: 1,
      min: value,
      max: value,
      scaledSum: value * SUM_SCALE,
      last: value,
    });
    if (this.#sums.length > POINTS_MAX) assertFewSteps(firstMs, Math.max(timeMs, this.#lastMs), this.#stepMs);
  }

  list(): readonly Point[] {
    return this.#sums.map(({ time, count, min, max, scaledSum, last }) => {
      // Rounding must not put the mean of equal values beside them.
      const mean = Math.min(max, Math.max(min, scaledSum / count / SUM_SCALE));
      return { time, count, min, max, mean, last };
    });
  }

  #merge(later: Sums): void {
    const time = later.time - (later.time % this.#stepMs);
    const sums = this.#sums.at(-1);
    if (sums?.time !== time) {
      this.#sums.push({ ...later, time });
      return;
    }
    sums.count += later.count;
    sums.min = Math.min(sums.min, later.min);
    sums.max = Math.max(sums.max, later.max);
    sums.scaledSum += later.scaledSum;
    sums.last = later.last;
  }
}
