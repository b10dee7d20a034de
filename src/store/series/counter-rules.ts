/**
 * Decides what a change of a counter, such as an energy meter, counts. These are the rules and the filter for
 * false values that docs/devices/history.md gives, so change the manual with them. The functions are pure.
 */

/**
 * The values of the `meter` option. A "rising" meter only counts up, a "resetting" one restarts from zero now
 * and then, and a "net" one counts both up and down.
 */
export const METERS = ["rising", "resetting", "net"] as const;
export type Meter = (typeof METERS)[number];

/** What the user knows about a meter. Without `meter`, the readings decide what a fall means. */
export interface CounterOptions {
  readonly meter?: Meter | undefined;
  /** The largest change between two readings that counts. */
  readonly maxIncrease?: number | undefined;
}

/** A reading whose value differs from that of the previous reading, which was `gapMs` earlier. */
export type Change = Readonly<Record<"timeMs" | "gapMs" | "value", number>>;

/** The situation in which a change is judged. */
export interface Situation {
  /** The last value that was accepted as true. */
  readonly from: number;
  /** The last change that counted as it is, with its sign, or 0 if there has been none. */
  readonly lastChange: number;
  /** The change to judge, followed by `LOOK_AHEAD` later ones unless the readings end. */
  readonly changes: readonly [Change, ...Change[]];
}

export interface Verdict {
  /** The value from which the change counts. It is the new value itself if the change counts nothing. */
  readonly start: number;
  readonly isReset: boolean;
  /** Why the total may be wrong, if it may: a fall has several explanations, or the change is very large. */
  readonly doubt: "fall" | "size" | null;
}

/** Consecutive values that may be false: they lie far from the last true one, and the next is near it. */
interface Excursion {
  readonly values: readonly number[];
  /** The reading that follows `values`. */
  readonly back: Change;
  /** The smallest difference between one of `values` and the last true value. */
  readonly distance: number;
  /** The larger of the counter's changes before and across `values`. */
  readonly movement: number;
}

const HOUR_MS = 3_600_000;
/** The largest change that is never a false value or a reset, as a fraction of the previous value. */
const SMALL_RATIO = 0.01;
/** A fall to less than this fraction of the previous value may be a reset or a replaced meter. */
const SHALLOW = 0.9;
/** A fall to this fraction of the previous value or less is too deep to be taken for a dip. */
const DEEP = 0.5;
/** A change is unusual if it is this many times as large as the changes around it. */
const UNUSUAL = 5;
/** The most that a counter can plausibly count between two readings, as a multiple of its pace. */
const REACH = 10;
/** False values that last or differ must be this many times as far away as the changes around them. */
const DISTANT = 20;
/** A change is implausible if it is this many times as large as the changes around it. */
const IMPLAUSIBLE = 100;
/** Readings that are closer together were sent in a burst, which hides their usual interval. */
const INTERVAL_MS_MIN = 1_000;
/** The values at which registers and mechanical dials roll over to zero. */
const ROLLOVERS: readonly number[] = [2 ** 16, 2 ** 24, 2 ** 31, 2 ** 32, 1e5, 1e6, 1e7, 1e8, 1e9];
/** The most consecutive false values that can be detected. */
const FALSE_VALUES_MAX = 8;
/** How many later changes are kept to judge one. They cover an hour of readings every three minutes. */
export const LOOK_AHEAD = 20;

export function isSmall(from: number, to: number): boolean {
  return Math.abs(to - from) <= SMALL_RATIO * Math.abs(from);
}

/** Returns whether a change is over `maxIncrease` by more than the rounding error of the subtraction. */
function isTooLarge(from: number, to: number, { maxIncrease }: CounterOptions): boolean {
  const error = 2 * Number.EPSILON * Math.max(Math.abs(from), Math.abs(to));
  return maxIncrease !== undefined && Math.abs(to - from) > maxIncrease + error;
}

/** Returns whether a change counts as it is, whatever the readings around it are. */
export function isPlain(from: number, to: number, options: CounterOptions): boolean {
  return isSmall(from, to) && !isTooLarge(from, to, options) && (to >= from || options.meter !== "rising");
}

/** Returns how many of the first `changes` are false values, after which the counter comes back. */
export function falseValueCount(situation: Situation, { meter }: CounterOptions): number {
  const { from, changes } = situation;
  const [{ value }, next] = changes;
  if (!isSmall(from, value))
    for (const excursion of excursionsOf(situation))
      if (isFalse(situation, excursion)) return excursion.values.length;
  // A rising meter does not subtract a fall, so its total would grow with every fall that it makes up for.
  return Number(meter === "rising" && value < from && next !== undefined && next.value >= from);
}

/** Yields each run of values from the first change on that lies far away and is followed by a return. */
function* excursionsOf({ from, lastChange, changes }: Situation): Generator<Excursion> {
  let distance = Number.POSITIVE_INFINITY;
  for (const [count, back] of changes.slice(0, FALSE_VALUES_MAX + 1).entries()) {
    const movement = Math.max(Math.abs(lastChange), Math.abs(back.value - from));
    if (count > 0 && distance > UNUSUAL * movement)
      yield { values: changes.slice(0, count).map(({ value }) => value), back, distance, movement };
    distance = Math.min(distance, Math.abs(back.value - from));
    if (distance <= UNUSUAL * Math.abs(lastChange)) return;
  }
}

/** Returns whether values that leave `from` and return to it are false, rather than a daily total's. */
function isFalse({ from, changes }: Situation, { values, back, distance, movement }: Excursion): boolean {
  const higher = values.filter((value) => value > from);
  const lower = values.filter((value) => value < from);
  const awayMs = back.timeMs - changes[0].timeMs;
  // A daily total really rises from zero and returns to it, so there only a code such as 65535 is false.
  const mayBeDailyTotal = higher.length > 0 && Math.abs(back.value) <= UNUSUAL * movement;
  const scale = mayBeDailyTotal ? Math.max(1, movement) : movement || 1;
  if (awayMs <= HOUR_MS && distance > IMPLAUSIBLE * scale) return true;
  if (mayBeDailyTotal) return false;

  // After a reset, a total can also pass close to its earlier value by chance. That usually takes hours, the
  // values on the way are not alike, and it goes on rising. The smaller of two later rises is used, because
  // the other can lead to another false value.
  const later = changes.slice(values.length + 1, values.length + 3);
  const rises = later.map(({ value }) => value - back.value).filter((rise) => rise >= 0);
  const speed = Math.max(movement, rises.length === 0 ? 0 : Math.min(...rises));
  const areAlike = [higher, lower].every(
    (side) => distance > DISTANT * (Math.max(...side) - Math.min(...side)),
  );
  const isBrief = awayMs - back.gapMs <= HOUR_MS;
  if (areAlike) return distance > (isBrief ? UNUSUAL : DISTANT) * speed;
  return isBrief && speed > 0 && distance > DISTANT * speed;
}

/** Decides what the first of `changes` counts, given that it is not a false value. */
export function judge(situation: Situation, options: CounterOptions): Verdict {
  const { value } = situation.changes[0];
  const verdict = judgeFor(situation, options.meter);
  if (isTooLarge(verdict.start, value, options)) return { ...verdict, start: value, doubt: "size" };
  return verdict.doubt === "size" && options.maxIncrease !== undefined
    ? { ...verdict, doubt: null }
    : verdict;
}

function judgeFor(situation: Situation, meter: Meter | undefined): Verdict {
  const { from, changes } = situation;
  const [{ value }] = changes;
  const cause = causeOf(situation);
  const rollover = cause === "reset" ? rolloverOf(situation) : undefined;
  if (rollover !== undefined) return { start: from - rollover, isReset: true, doubt: null };
  if (meter === "rising" && value < from) return { start: value, isReset: false, doubt: "fall" };
  if (meter === "resetting" && cause !== null && !isDip(situation))
    return { start: 0, isReset: true, doubt: isDeep(situation) ? null : "fall" };
  if (meter === undefined && cause === "replaced") return { start: value, isReset: true, doubt: "fall" };
  if (meter === undefined && cause === "reset")
    return { start: 0, isReset: true, doubt: isRoutine(situation) ? null : "fall" };
  if (value < from && meter !== "net") return { start: from, isReset: false, doubt: "fall" };
  return { start: from, isReset: false, doubt: isLeap(situation) ? "size" : null };
}

/** Applies the manual's rules, in their order, to a fall by over a tenth. Returns `null` for other changes. */
function causeOf(situation: Situation): "replaced" | "reset" | "other" | null {
  const [change, next] = situation.changes;
  const size = Math.abs(change.value);
  if (size >= SHALLOW * Math.abs(situation.from)) return null;
  const pace = paceOf(situation);
  const intervals = next === undefined ? 1 : change.gapMs / Math.max(INTERVAL_MS_MIN, next.gapMs);
  const isReachable = size <= REACH * pace * Math.max(1, intervals);
  if (!isReachable && size > IMPLAUSIBLE * pace) return "replaced";
  if (runsBackwards(situation) || isDip(situation)) return "other";
  return isReachable || isDeep(situation) ? "reset" : "other";
}

/**
 * Returns the size of the larger of the two changes after the first of `changes`. The change before it is only
 * a fallback, because it may be that of another meter or in another unit.
 */
function paceOf({ lastChange, changes: [change, next = change, third = next] }: Situation): number {
  const after = Math.max(Math.abs(next.value - change.value), Math.abs(third.value - next.value));
  return after || Math.abs(lastChange) || 1;
}

function isDeep({ from, changes: [{ value }] }: Situation): boolean {
  return Math.abs(value) <= DEEP * Math.abs(from);
}

/** Returns whether a similar fall comes just before or after this one. A reset is a single fall. */
function runsBackwards({ from, lastChange, changes: [change, next = change] }: Situation): boolean {
  const fall = change.value - from;
  return Math.max(lastChange / fall, (next.value - change.value) / fall) >= 1 / UNUSUAL;
}

/**
 * Returns whether a fall is a stale or misread value, which the counter soon makes up for. An hourly total can
 * catch up as fast after a real reset, and differs only in being lower again an hour later.
 */
function isDip(situation: Situation): boolean {
  const { from } = situation;
  const [dip, ...later] = situation.changes;
  // Rounding lets hourly readings be a little late.
  const isWithinHour = (ms: number): boolean => Math.round(ms / HOUR_MS) <= 1;
  const isMadeUp = later
    .slice(0, 2)
    .some(({ timeMs, value }) => value / from >= 1 && isWithinHour(timeMs - dip.timeMs));
  const isLowerAnHourLater = later.some(
    ({ timeMs, gapMs, value }) => value / from < 1 && Math.abs(timeMs - dip.timeMs - HOUR_MS) <= gapMs / 2,
  );
  return !isDeep(situation) && isWithinHour(dip.gapMs) && isMadeUp && !isLowerAnHourLater;
}

/** Returns the limit at which a counter has rolled over, if it was about to reach one when it was reset. */
function rolloverOf(situation: Situation): number | undefined {
  const { from } = situation;
  return ROLLOVERS.find((at) => at > from && isSmall(at, from) && at - from <= REACH * paceOf(situation));
}

/** Returns whether a reset needs no warning, because it ends near zero and is unlike a false value. */
function isRoutine(situation: Situation): boolean {
  const { from, lastChange, changes } = situation;
  const [{ value }, next] = changes;
  const laterChange = Math.abs(next === undefined ? lastChange || 1 : next.value - value);
  const isNearZero =
    value / from >= 0 && value / from <= 1 - SHALLOW && Math.abs(value) <= UNUSUAL * laterChange;
  const isBackAtOnce = next !== undefined && next.value / from >= 1 && from !== lastChange;
  const isBackLater = [...excursionsOf(situation)].some((it) => it.distance > IMPLAUSIBLE * it.movement);
  return isNearZero && !isBackAtOnce && !isBackLater;
}

/**
 * Returns whether a change that counts is so large that it deserves a warning. A counter that has changed its
 * unit, as from kWh to Wh, also moves faster afterwards, so then only the change before it is compared.
 */
function isLeap(situation: Situation): boolean {
  const { from, lastChange, changes } = situation;
  const size = Math.abs(changes[0].value - from);
  const mayHaveNewUnit = lastChange !== 0 && from !== 0 && size > IMPLAUSIBLE * Math.abs(from);
  return size > IMPLAUSIBLE * Math.max(Math.abs(lastChange), mayHaveNewUnit ? 0 : paceOf(situation));
}
