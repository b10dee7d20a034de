/**
 * Works out a meter's total as a user would, from the options in docs/devices/history.md, and the five rules
 * and the filter in docs/internals/features.md. It must not import production code.
 */

export interface Reading {
  readonly timeMs: number;
  readonly value: number;
}

export interface MeterOptions {
  readonly meter?: "rising" | "resetting" | "net" | undefined;
  readonly maxIncrease?: number | undefined;
}

export interface Counted {
  /** The index of the reading. */
  readonly at: number;
  readonly timeMs: number;
  readonly isRollover?: boolean;
  readonly increase: number;
  readonly list: "resets" | "glitches" | null;
}

/** A reading with a new value, and the time since the reading before it. */
type Entry = Reading & { readonly pauseMs: number; readonly at: number };

const HOUR_MS = 3_600_000;
const LIMITS = [65_536, 16_777_216, 2_147_483_648, 4_294_967_296, 1e5, 1e6, 1e7, 1e8, 1e9];
const { abs, max, min } = Math;

/** Returns how many values at the start of `rest` the filter skips. */
function falseValues(good: number, before: number, rest: readonly Entry[], { meter }: MeterOptions): number {
  const [first, second] = rest as [Entry, Entry?];
  const isOverOnePercent = abs(first.value - good) > abs(good) / 100;
  const lengths = isOverOnePercent ? [1, 2, 3, 4, 5, 6, 7, 8].filter((length) => length < rest.length) : [];
  const found = lengths.find((length) => {
    const values = rest.slice(0, length).map(({ value }) => value);
    const [back, ...later] = rest.slice(length, length + 3) as [Entry, ...Entry[]];
    const movement = max(abs(before), abs(back.value - good));
    const distance = min(...values.map((value) => abs(value - good)));
    const isBackSoon = back.timeMs - first.timeMs <= HOUR_MS;
    if (max(...values) > good && abs(back.value) <= 5 * movement)
      return isBackSoon && distance > 100 * max(1, movement);

    const notLower = later.map(({ value }) => value).filter((value) => value >= back.value);
    const withRise = max(movement, notLower.length > 0 ? min(...notLower) - back.value : 0);
    const isShort = back.timeMs - back.pauseMs - first.timeMs <= HOUR_MS;
    const areAlike = values.every((one) =>
      values.every((other) => one > good !== other > good || 20 * (one - other) < distance),
    );
    return (
      (isBackSoon && distance > 100 * (movement || 1)) ||
      ((areAlike || (isShort && withRise !== 0)) && distance > 20 * withRise) ||
      (areAlike && isShort && distance > 5 * withRise)
    );
  });
  if (found !== undefined) return found;
  return meter === "rising" && first.value < good && second !== undefined && second.value >= good ? 1 : 0;
}

/** Applies the five rules. `increase` is `null` if the change counts as it is. */
function applyRules(good: number, before: number, rest: readonly Entry[], { meter }: MeterOptions) {
  const [{ timeMs, value, pauseMs }, ...later] = rest as [Entry, ...Entry[]];
  const change = value - good;
  const nextTwo = later.slice(0, 2);
  const nextChanges = nextTwo.map((entry, at) => entry.value - rest[at]!.value);
  const pace = max(0, ...nextChanges.map(abs)) || abs(before) || 1;
  const intervalMs = max(1_000, later[0]?.pauseMs ?? Infinity);
  const reach = 10 * pace * max(1, pauseMs / intervalMs);
  const isOverTenth = abs(value) < 0.9 * abs(good);
  const isUnderHalf = abs(value) > abs(good) / 2;
  const isBack = (entry: Entry) => (good > 0 ? entry.value >= good : entry.value <= good);
  const anHourLater = later.filter((entry) => 2 * abs(timeMs + HOUR_MS - entry.timeMs) <= entry.pauseMs);

  const rule1 = isOverTenth && abs(value) > max(reach, 100 * pace);
  const rule2 = [before, nextChanges[0] ?? 0].some(
    (other) => other * change > 0 && 5 * abs(other) >= abs(change),
  );
  const rule3 =
    isUnderHalf &&
    pauseMs < 1.5 * HOUR_MS &&
    nextTwo.some((entry) => isBack(entry) && entry.timeMs - timeMs < 1.5 * HOUR_MS) &&
    anHourLater.every(isBack);
  const rule4 = isOverTenth && !rule1 && !rule2 && !rule3 && (!isUnderHalf || abs(value) <= reach);
  const limit = LIMITS.find((at) => good < at && at - good <= min(at / 100, 10 * pace));

  if (rule4 && limit !== undefined)
    return { increase: limit - good + value, isReset: true, isRollover: true };
  if (meter === "rising") return { increase: change < 0 ? 0 : null, isReset: false };
  if (meter === "resetting" && isOverTenth && !rule3) return { increase: value, isReset: true };
  if (meter !== undefined) return { increase: null, isReset: false };
  return { increase: rule1 ? 0 : rule4 ? value : null, isReset: rule1 || rule4 };
}

/** Returns what each change of a meter counts. The readings must be sorted by time. */
export function countByHand(readings: readonly Reading[], options: MeterOptions = {}): Counted[] {
  const entries = readings.flatMap((reading, at) => {
    const previous = readings[at - 1] ?? reading;
    return previous.value === reading.value
      ? []
      : [{ ...reading, at, pauseMs: reading.timeMs - previous.timeMs }];
  });
  const counted: Counted[] = [];
  let good = readings[0]?.value ?? 0;
  let before = 0;
  while (counted.length < entries.length) {
    const rest = entries.slice(counted.length, counted.length + 21);
    const skipped = rest.slice(0, falseValues(good, before, rest, options));
    for (const { at, timeMs } of skipped) counted.push({ at, timeMs, increase: 0, list: "glitches" });
    if (skipped.length > 0) continue;
    const { at, timeMs, value } = rest[0]!;
    const ruled = applyRules(good, before, rest, options);
    const increase = ruled.increase ?? value - good;
    const isPlausible = abs(increase) <= (options.maxIncrease ?? Infinity);
    counted.push({
      at,
      timeMs,
      increase: isPlausible ? increase : 0,
      list: ruled.isReset ? "resets" : null,
      isRollover: ruled.isRollover === true,
    });
    if (ruled.increase === null && isPlausible && increase !== 0) before = increase;
    good = value;
  }
  return counted;
}
