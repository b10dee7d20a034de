/**
 * Computes how long each value of a state lasted, from its readings in time order. A value lasts until the next
 * reading, including one that says that there is no value. This module does no I/O.
 */
import { isGap, type RunStatistics, SCALE, type SeriesReading, type Steps, type Sums } from "./sums.ts";
import type { OrderedConsumer } from "./time-order.ts";

/**
 * The time without a reading above which a held value gets a warning. It is the length of the longest calendar
 * day, so that a device that reports daily gets none.
 */
const LONG_SILENCE_MS = 25 * 3_600_000;

/** A period in which `value` was held without a further reading. */
export type Silence = Readonly<Record<"fromMs" | "ms" | "value", number>>;

export class HeldValues implements OrderedConsumer {
  /** When a gap ended the value from before the queried period, or Infinity if none did. */
  priorEndedMs = Number.POSITIVE_INFINITY;
  readonly #steps: Steps;
  readonly #holdMs: number;
  readonly #sinceMs: number;
  /** The last reading that had a value, and its time bucket unless it precedes the queried period. */
  #last: SeriesReading | null;
  #lastSums: Sums | undefined;
  #isEnded = false;
  #longest: Silence | undefined;

  constructor(
    steps: Steps,
    prior: SeriesReading | null,
    plan: Readonly<Record<"holdMs" | "sinceMs", number>>,
  ) {
    this.#steps = steps;
    this.#last = prior;
    this.#holdMs = plan.holdMs;
    this.#sinceMs = plan.sinceMs;
  }

  add(reading: SeriesReading): void {
    this.#take({ first: reading, last: reading, area: 0, heldMs: 0 });
  }

  skip(run: RunStatistics): boolean {
    // The statistics do not say when a silence began, so the readings around the longest one are needed.
    if (this.#isLongest(Math.min(run.gapMs, this.#holdMs))) return false;
    this.#take(run);
    return true;
  }

  /** Holds the last value until `endMs`, and returns the longest silence if it is a long one. */
  finish(endMs: number): Silence | undefined {
    this.#noteSilence(endMs);
    return this.#longest;
  }

  #take({ first, last, area, heldMs }: Pick<RunStatistics, "first" | "last" | "area" | "heldMs">): void {
    this.#noteSilence(first.timeMs);
    if (isGap(first)) {
      this.#end(first.timeMs);
      return;
    }
    const sums = this.#steps.at(first.timeMs);
    if (sums === undefined) return;
    // A value that is carried into another bucket is added when the points are made.
    const held = this.#last !== null && sums === this.#lastSums ? this.#last : first;
    const betweenMs = Math.min(this.#holdMs, Math.min(first.timeMs, sums.endedMs) - held.timeMs);
    sums.area += held.value * SCALE * betweenMs + area;
    sums.heldMs += betweenMs + heldMs;
    sums.endedMs = Number.POSITIVE_INFINITY;
    this.#last = last;
    this.#lastSums = sums;
    this.#isEnded = false;
  }

  #end(timeMs: number): void {
    if (this.#isEnded) return;
    this.#isEnded = true;
    if (this.#lastSums === undefined) this.priorEndedMs = timeMs;
    else this.#lastSums.endedMs = timeMs;
  }

  #noteSilence(untilMs: number): void {
    if (this.#last === null || this.#isEnded) return;
    const { timeMs: fromMs, value } = this.#last;
    const ms = Math.min(this.#holdMs, untilMs - fromMs);
    if (this.#isLongest(ms) && fromMs + ms > this.#sinceMs) this.#longest = { fromMs, ms, value };
  }

  #isLongest(ms: number): boolean {
    return ms > (this.#longest?.ms ?? LONG_SILENCE_MS);
  }
}
