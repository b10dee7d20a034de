/**
 * Works out a meter's total as a user would, from the five rules and the options in docs/devices/history.md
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
  readonly timeMs: number;
  readonly increase: number;
  readonly list: "resets" | "glitches" | null;
}

/** A reading with a new value, and the time since the reading before it. */
type Entry = Reading & { readonly pauseMs: number };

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
    const after = later.length > 0 ? min(...later.map(({ value }) => value - back.value)) : 0;
    const movement = max(abs(before), abs(back.value - good), after);
    const distance = min(...values.map((value) => abs(value - good)));
    const below = values.filter((value) => value < good);
    const isLasting = back.timeMs - back.pauseMs - first.timeMs > HOUR_MS;
    const areAlike = below.every((one) => below.every((other) => one - other < distance / 5));
    if (abs(good) <= 5 * movement && below.length < length)
      return back.timeMs - first.timeMs <= HOUR_MS && distance > 100 * movement && distance > 100;
    const objections = Number(isLasting) + Number(!areAlike);
    return objections < 2 && distance > (objections === 1 ? 20 : 5) * movement;
  });
  if (found !== undefined) return found;
  if (second === undefined || first.value >= good || second.value < good) return 0;
  const isShortDip =
    isOverOnePercent &&
    second.value - first.value < 0.9 * first.value &&
    second.timeMs - first.timeMs <= HOUR_MS;
  return meter === "rising" || (meter === "resetting" && isShortDip) ? 1 : 0;
}

/** Applies the five rules. `increase` is `null` if the change counts as it is. */
function applyRules(good: number, before: number, [now, next]: readonly Entry[], { meter }: MeterOptions) {
  const { value, pauseMs } = now!;
  const change = value - good;
  const after = next === undefined ? 0 : next.value - value;
  const pace = max(abs(before), abs(after)) || 1;
  const fallsByOver = (fraction: number) => abs(value) < (1 - fraction) * abs(good);
  const missed = next === undefined ? 0 : max(0, pauseMs / max(1_000, next.pauseMs) - 1);

  const rule2 = fallsByOver(0.1) && abs(value) > 100 * pace + 5 * missed * pace;
  const rule3 = !rule2 && fallsByOver(pauseMs >= 2 * HOUR_MS && pauseMs <= 20 * HOUR_MS ? 0.1 : 0.5);
  const rule4 = [before, after].some((other) => other * change > 0 && 5 * abs(other) >= abs(change));
  const isReset = rule3 && !rule4;
  const limit = LIMITS.find((at) => good < at && at - good <= min(at / 100, 5 * pace));

  if (isReset && limit !== undefined) return { increase: limit - good + value, isReset };
  if (meter === "rising") return { increase: change < 0 ? 0 : null, isReset: false };
  if (meter === "resetting") return { increase: fallsByOver(0.1) ? value : null, isReset: fallsByOver(0.1) };
  if (meter === "net") return { increase: null, isReset: false };
  return { increase: rule2 ? 0 : isReset ? value : null, isReset: rule2 || isReset };
}

/** Returns what each change of a meter counts. The readings must be sorted by time. */
export function countByHand(readings: readonly Reading[], options: MeterOptions = {}): Counted[] {
  const entries = readings.flatMap((reading, at) => {
    const previous = readings[at - 1] ?? reading;
    return previous.value === reading.value
      ? []
      : [{ ...reading, pauseMs: reading.timeMs - previous.timeMs }];
  });
  const counted: Counted[] = [];
  let good = readings[0]?.value ?? 0;
  let before = 0;
  while (counted.length < entries.length) {
    const rest = entries.slice(counted.length, counted.length + 11);
    const skipped = rest.slice(0, falseValues(good, before, rest, options));
    for (const { timeMs } of skipped) counted.push({ timeMs, increase: 0, list: "glitches" });
    if (skipped.length > 0) continue;
    const { timeMs, value } = rest[0]!;
    const ruled = applyRules(good, before, rest, options);
    const increase = ruled.increase ?? value - good;
    const isPlausible = abs(increase) <= (options.maxIncrease ?? Infinity);
    counted.push({ timeMs, increase: isPlausible ? increase : 0, list: ruled.isReset ? "resets" : null });
    if (ruled.increase === null && isPlausible && increase !== 0) before = increase;
    good = value;
  }
  return counted;
}
