/**
 * Computes statistics of the changes between consecutive readings. They let a counter take a page of readings
 * from its summary. Summary files store them, so changing their meaning requires a new `SUMMARY_VERSION`.
 * The functions are pure.
 */
import { type CounterOptions, isSmall } from "./counter-rules.ts";
import { isLongSilence } from "./counter-timing.ts";

export interface ChangeStatistics {
  /** The last non-zero change, or 0 if there is none. It is NaN if any may be a reset or a false value. */
  readonly lastChange: number;
  /** The sum of all falls, as a positive number. It is meaningless if `lastChange` is NaN. */
  readonly fallen: number;
  /** A size that no change exceeds. It is meaningless if `lastChange` is NaN. */
  readonly changeBound: number;
  /** Whether the first non-zero change began with a long silence. See counter-timing.ts. */
  readonly startsSlowly: boolean;
  /** Whether the last one did. */
  readonly endsSlowly: boolean;
}

export const NO_CHANGES: ChangeStatistics = {
  lastChange: 0,
  fallen: 0,
  changeBound: 0,
  startsSlowly: false,
  endsSlowly: false,
};
const IRREGULAR: ChangeStatistics = { ...NO_CHANGES, lastChange: Number.NaN };

/** `silencesMs` has the time from each value to the next report, with or without a value. */
export function changesOf(values: readonly number[], silencesMs: readonly number[]): ChangeStatistics {
  let startsSlowly = false;
  let endsSlowly = false;
  let lastChange = 0;
  let fallen = 0;
  let largest = 0;
  for (let at = 1; at < values.length; at += 1) {
    const before = values[at - 1] ?? 0;
    const value = values[at] ?? 0;
    if (!isSmall(before, value)) return IRREGULAR;
    if (value === before) continue;
    endsSlowly = isLongSilence(silencesMs[at - 1] ?? 0);
    if (lastChange === 0) startsSlowly = endsSlowly;
    lastChange = value - before;
    fallen += Math.max(0, before - value);
    largest = Math.max(largest, Math.abs(value - before));
  }
  // A power of two is the same for most pages, so it takes almost no space in a compressed summary.
  return { lastChange, fallen, changeBound: 2 ** Math.ceil(Math.log2(largest)), startsSlowly, endsSlowly };
}

/** Returns the statistics of the changes of `earlier` followed by those of `later`. */
export function concatChanges(earlier: ChangeStatistics, later: ChangeStatistics): ChangeStatistics {
  if (Number.isNaN(earlier.lastChange + later.lastChange)) return IRREGULAR;
  return {
    lastChange: later.lastChange || earlier.lastChange,
    fallen: earlier.fallen + later.fallen,
    changeBound: Math.max(earlier.changeBound, later.changeBound),
    startsSlowly: (earlier.lastChange === 0 ? later : earlier).startsSlowly,
    endsSlowly: (later.lastChange === 0 ? earlier : later).endsSlowly,
  };
}

/** Returns whether the statistics show that every change counts as it is. */
export function areAllPlain(
  { lastChange, fallen, changeBound }: ChangeStatistics,
  { meter, maxIncrease = Number.POSITIVE_INFINITY }: CounterOptions,
): boolean {
  return !Number.isNaN(lastChange) && changeBound <= maxIncrease && (fallen === 0 || meter !== "rising");
}
