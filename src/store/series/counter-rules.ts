/**
 * Decides what a change of a counter, such as an energy meter, counts. These are the rules and the filter for
 * false values that docs/devices/history.md gives, so change the manual with them. The functions are pure.
 */

/** The ways in which a user can say that a meter moves: only up, back to zero now and then, or both ways. */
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
  /** The smallest difference between one of `values` and the last true value. */
  readonly distance: number;
  /** The largest of the counter's changes before, across and after `values`. */
  readonly movement: number;
  /** The time from the first of these readings to the return. */
  readonly awayMs: number;
  /** The time from the first of these readings to the last. */
  readonly reportedMs: number;
}

const HOUR_MS = 3_600_000;
/** The largest change that is never a false value or a reset, as a fraction of the previous value. */
const SMALL_RATIO = 0.01;
/** A fall to less than this fraction of the previous value may be a reset or a replaced meter. */
const SHALLOW = 0.9;
/** A fall to less than this fraction of the previous value is probably a reset. */
const DEEP = 0.5;
/** A change is unusual if it is this many times as large as the changes around it. */
const UNUSUAL = 5;
/** False values that last or differ must be this many times as far away as the changes around them. */
const DISTANT = 20;
/** A change is implausible if it is this many times as large as the changes around it. */
const IMPLAUSIBLE = 100;
/**
 * The intervals between readings at which a daily total is read only a few times a day. Its first reading of
 * the day can then be more than half of its last reading of the day before.
 */
const PAUSE_MS = { min: 2 * HOUR_MS, max: 20 * HOUR_MS } as const;
/** Readings that are closer together were sent in a burst, which hides their usual interval. */
const INTERVAL_MS_MIN = 1_000;
/** The values at which registers and mechanical dials roll over to zero. */
const ROLLOVERS: readonly number[] = [2 ** 16, 2 ** 24, 2 ** 31, 2 ** 32, 1e5, 1e6, 1e7, 1e8, 1e9];
/** The most consecutive false values that can be detected. */
const FALSE_VALUES_MAX = 8;
/** How many later changes are needed to judge one: the other false values, the return, and two more. */
export const LOOK_AHEAD: number = FALSE_VALUES_MAX + 2;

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
  if (isSmall(from, changes[0].value)) return Number(meter === "rising" && isDip(situation, meter));
  for (const excursion of excursionsOf(situation))
    if (isFalse(from, excursion)) return excursion.values.length;
  return Number(isDip(situation, meter));
}

/**
 * Returns whether a change is a fall that the next one makes up for. Normally the two cancel out. But a
 * rising or resetting meter does not subtract the fall, so its total would grow with every dip.
 */
function isDip({ from, changes: [dip, next] }: Situation, meter: Meter | undefined): boolean {
  if (next === undefined || dip.value >= from || next.value < from) return false;
  if (meter !== "resetting") return meter === "rising";
  // After a real reset, the second reading is about twice the first.
  return next.value - dip.value < SHALLOW * dip.value && next.timeMs - dip.timeMs <= HOUR_MS;
}

/** Yields each run of values from the first change on that lies far away and is followed by a return. */
function* excursionsOf({ from, lastChange, changes }: Situation): Generator<Excursion> {
  let distance = Number.POSITIVE_INFINITY;
  for (const [count, back] of changes.slice(0, FALSE_VALUES_MAX + 1).entries()) {
    // The lower of two later values is used, because the first can be another false one.
    const later = changes.slice(count + 1, count + 3).map(({ value }) => value);
    const rise = later.length === 0 ? 0 : Math.min(...later) - back.value;
    const movement = Math.max(Math.abs(lastChange), Math.abs(back.value - from), rise);
    if (count > 0 && distance > UNUSUAL * movement) {
      const values = changes.slice(0, count).map(({ value }) => value);
      const awayMs = back.timeMs - changes[0].timeMs;
      yield { values, distance, movement, awayMs, reportedMs: awayMs - back.gapMs };
    }
    distance = Math.min(distance, Math.abs(back.value - from));
    if (distance <= UNUSUAL * Math.abs(lastChange)) return;
  }
}

/** Returns whether values that leave `from` and return to it are false, rather than a daily total's. */
function isFalse(from: number, { values, distance, movement, awayMs, reportedMs }: Excursion): boolean {
  // A daily total really rises from zero and returns to it, so there only a code such as 65535 is false.
  if (Math.abs(from) <= UNUSUAL * movement && values.some((value) => value > from))
    return awayMs <= HOUR_MS && distance > IMPLAUSIBLE * Math.max(1, movement);
  // After a reset, a total can also pass close to its earlier value by chance. That usually takes hours, and
  // the values on the way are not alike.
  const lower = values.filter((value) => value < from);
  const areAlike = distance > UNUSUAL * (Math.max(...lower) - Math.min(...lower));
  const isBrief = reportedMs <= HOUR_MS;
  return (areAlike && isBrief) || ((areAlike || isBrief) && distance > DISTANT * movement);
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
  const pace = paceOf(situation);
  const remaining = Math.abs(value / from);
  const isReplaced = remaining < SHALLOW && !isReachable(situation, pace);
  const isReset = !isReplaced && looksReset(situation);
  const rollover = ROLLOVERS.find((at) => at > from && isSmall(at, from) && at - from <= UNUSUAL * pace);
  if (isReset && rollover !== undefined) return { start: from - rollover, isReset, doubt: null };
  if (meter === "rising" && value < from) return { start: value, isReset: false, doubt: "fall" };
  if (meter === "resetting" && remaining < SHALLOW)
    return { start: 0, isReset: true, doubt: remaining >= DEEP ? "fall" : null };
  if (meter === undefined && isReplaced) return { start: value, isReset: true, doubt: "fall" };
  if (meter === undefined && isReset)
    return { start: 0, isReset, doubt: isRoutine(situation) ? null : "fall" };
  if (value < from && meter !== "net") return { start: from, isReset: false, doubt: "fall" };
  return { start: from, isReset: false, doubt: isLeap(situation) ? "size" : null };
}

/** Returns the size of the change before the first of `changes` or after it, whichever is larger. */
function paceOf({ lastChange, changes: [change, next = change] }: Situation): number {
  return Math.max(Math.abs(lastChange), Math.abs(next.value - change.value)) || 1;
}

/** Returns whether the counter can have climbed from zero to its new value since the previous reading. */
function isReachable({ changes: [change, next] }: Situation, pace: number): boolean {
  const missed =
    next === undefined ? 0 : Math.max(0, change.gapMs / Math.max(INTERVAL_MS_MIN, next.gapMs) - 1);
  return Math.abs(change.value) <= (IMPLAUSIBLE + UNUSUAL * missed) * pace;
}

/** Returns whether a change is a single deep fall. A meter that runs backwards has several in a row. */
function looksReset({ from, lastChange, changes: [change, next = change] }: Situation): boolean {
  const { value, gapMs } = change;
  const isAfterPause = gapMs >= PAUSE_MS.min && gapMs <= PAUSE_MS.max;
  const isDeep = Math.abs(value / from) < (isAfterPause ? SHALLOW : DEEP);
  const similarity = Math.max(lastChange / (value - from), (next.value - value) / (value - from));
  return isDeep && similarity < 1 / UNUSUAL;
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
  const mayHaveNewUnit = lastChange !== 0 && from !== 0 && size > UNUSUAL * IMPLAUSIBLE * Math.abs(from);
  return size > IMPLAUSIBLE * (mayHaveNewUnit ? Math.abs(lastChange) : paceOf(situation));
}
