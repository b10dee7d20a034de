/**
 * Computes how much a counter, such as an energy meter, has counted, by applying counter-rules.ts to its
 * readings in time order, and counter-timing.ts to the increases. This module does no I/O.
 *
 * A repeated value changes nothing, so a false zero may last all night. Nothing here depends on the step of
 * the time series, so neither does its total.
 */
import { areAllPlain, type ChangeStatistics } from "./counter-changes.ts";
import {
  type Change,
  type CounterOptions,
  falseValueCount,
  isPlain,
  judge,
  LOOK_AHEAD,
  type Situation,
} from "./counter-rules.ts";
import { type AddIncrease, CounterTiming, type Interval, justBefore } from "./counter-timing.ts";

/** The maximum length of each list of resets, glitches and jumps. */
export const EVENTS_MAX = 20;
/** The number of changes on each side of a time range that a `Counter` needs to judge those within it. */
export const CONTEXT_CHANGES = 24;
/** The maximum number of readings to give a `Counter` from each side of its time range. */
export const CONTEXT_READINGS_MAX = 10_000;

/** A reading at which a counter went from the value `from` to `to`, and the `increase` counted for it. */
export type CounterEvent = Readonly<Record<"time" | "from" | "to" | "increase", number>>;

export interface CounterEvents {
  count: number;
  /** The last `EVENTS_MAX` events, oldest first. */
  readonly latest: CounterEvent[];
}

/** The irregular readings of a counter. `jumps` are the changes that may have been counted wrongly. */
export type CounterLists = Readonly<Record<"resets" | "glitches" | "jumps", CounterEvents>>;

export interface CounterFindings {
  readonly lists: CounterLists;
  /** The jumps again, divided by the reason for the doubt. */
  readonly doubts: Readonly<Record<"fall" | "size", CounterEvents>>;
  /** The sum of the falls that were subtracted from the total, including those too small to be listed. */
  readonly fallen: number;
}

/** The statistics of consecutive readings. */
export interface CounterPage extends ChangeStatistics {
  readonly count: number;
  readonly first: Readonly<Record<"timeMs" | "value", number>>;
  readonly last: CounterPage["first"];
}

export type CounterPlan = CounterOptions & Readonly<Record<"sinceMs" | "beforeMs", number>>;

type PendingChange = Change & Interval;

const noEvents = (): CounterEvents => ({ count: 0, latest: [] });

export class Counter {
  readonly #plan: CounterPlan;
  readonly #timing: CounterTiming;
  readonly #lists: CounterLists = { resets: noEvents(), glitches: noEvents(), jumps: noEvents() };
  readonly #doubts = { fall: noEvents(), size: noEvents() };
  #fallen = 0;
  /** The changes that wait to be compared with later ones, oldest first. */
  readonly #pending: PendingChange[] = [];
  /** The last value that was accepted as true, or NaN before the first reading. */
  #value = Number.NaN;
  /** The last change that counted as it is, with its sign, or 0 if there has been none. */
  #lastChange = 0;
  /** The time of the last reading with a value. */
  #lastMs = 0;
  /** When a report first said that there is no value since that reading, or `null` if none has. */
  #gapMs: number | null = null;
  #readings = 0;

  /** `addIncrease` also gets the increases outside the range. It is called up to a few changes after `add`. */
  constructor(plan: CounterPlan, addIncrease: AddIncrease) {
    this.#plan = plan;
    this.#timing = new CounterTiming(addIncrease);
  }

  /** Takes the next reading in time order, which may lie outside the time range. NaN says that there is no value. */
  add(timeMs: number, value: number): void {
    if (Number.isNaN(value)) {
      this.#gapMs ??= timeMs;
      return;
    }
    if (Number.isNaN(this.#value)) this.#value = value;
    else if (value !== (this.#pending.at(-1)?.value ?? this.#value)) {
      const fromMs = this.#lastMs;
      const silenceMs = (this.#gapMs ?? timeMs) - fromMs;
      const change = {
        timeMs,
        gapMs: timeMs - fromMs,
        value,
        fromMs,
        silenceMs,
        hasGap: this.#gapMs !== null,
      };
      if (this.#continuesWith(value)) this.#advance(change);
      else {
        this.#pending.push(change);
        this.#settle(LOOK_AHEAD);
      }
    }
    this.#lastMs = timeMs;
    this.#gapMs = null;
    this.#readings += 1;
  }

  /**
   * Adds consecutive readings of one time bucket using only their statistics, so that they need not be read
   * from disk. Returns false, and does nothing, if the caller must pass each reading to `add` instead.
   */
  skip(page: CounterPage): boolean {
    const { count, first, last, lastChange, fallen } = page;
    const continues = Number.isNaN(this.#value) || this.#continuesWith(first.value);
    if (lastChange !== 0 && !(continues && areAllPlain(page, this.#plan))) return false;
    // Within the bucket, it does not matter which increases are spread. But a long silence at either end may
    // belong to a streak that goes on beyond it.
    if (page.startsSlowly || page.endsSlowly) return false;
    this.add(first.timeMs, first.value);
    if (count === 0) return true;
    if (lastChange !== 0) {
      this.#count({ ...last, fromMs: first.timeMs, silenceMs: 0, hasGap: false }, first.value, fallen);
      this.#lastChange = lastChange;
    }
    this.#lastMs = last.timeMs;
    this.#readings += count - 1;
    return true;
  }

  /** Processes the buffered readings, and returns what was irregular in the whole time range. */
  finish(): CounterFindings {
    this.#settle(0);
    this.#timing.finish(this.#readings);
    return { lists: this.#lists, doubts: this.#doubts, fallen: rounded(this.#fallen, 6) };
  }

  #continuesWith(value: number): boolean {
    return this.#pending.length === 0 && isPlain(this.#value, value, this.#plan);
  }

  /**
   * Judges and counts the buffered changes, oldest first. It stops at an irregular change that is followed by
   * fewer than `lookAhead` others, because later readings may show it to be false.
   */
  #settle(lookAhead: number): void {
    const pending = this.#pending;
    while (hasChanges(pending)) {
      const [change] = pending;
      if (isPlain(this.#value, change.value, this.#plan)) {
        this.#advance(change);
        pending.shift();
      } else if (pending.length <= lookAhead) return;
      else this.#apply(pending);
    }
  }

  /** Applies the rules to the first of `changes`, which is irregular, and removes those that it has dealt with. */
  #apply(changes: [PendingChange, ...PendingChange[]]): void {
    const situation: Situation = { from: this.#value, lastChange: this.#lastChange, changes };
    const [change] = changes;
    const falseValues = changes.splice(0, falseValueCount(situation, this.#plan));
    if (falseValues.length > 0) {
      for (const it of falseValues) if (this.#isInRange(it.timeMs)) this.#report(this.#lists.glitches, it, 0);
      // A true value always follows. Its increase began at the last true one.
      const hasGap = [...falseValues, changes[0]].some((it) => it.hasGap);
      changes[0] = { ...changes[0], fromMs: change.fromMs, silenceMs: change.silenceMs, hasGap };
      return;
    }

    const { fromMs, timeMs, value } = change;
    const { start, isReset, doubt } = judge(situation, this.#plan);
    changes.shift();
    if (isReset && this.#isInRange(timeMs)) this.#report(this.#lists.resets, change, value - start);
    // A doubtful increase can reach into the range, although its reading comes later.
    if (doubt !== null && timeMs >= this.#plan.sinceMs && fromMs < this.#plan.beforeMs)
      for (const list of [this.#lists.jumps, this.#doubts[doubt]]) this.#report(list, change, value - start);
    if (start === situation.from) this.#advance(change);
    else if (start === value) this.#value = value;
    else if (start !== 0) this.#count(change, start, 0);
    else {
      this.#timing.addAfterReset({ fromMs, toMs: timeMs, from: 0, to: value, previous: this.#value });
      this.#value = value;
    }
  }

  /** Counts a change as it is, and remembers it for comparison with later changes. */
  #advance(change: PendingChange): void {
    const from = this.#value;
    if (change.value === from) return;
    this.#lastChange = change.value - from;
    this.#count(change, from, Math.max(0, from - change.value));
  }

  #count(change: Omit<PendingChange, "gapMs">, from: number, fallen: number): void {
    const { fromMs, timeMs: toMs, value: to } = change;
    this.#timing.add({ fromMs, toMs, from, to, previous: this.#value }, change);
    this.#value = to;
    if (this.#isInRange(justBefore(fromMs, toMs))) this.#fallen += fallen;
  }

  #report(events: CounterEvents, { timeMs, value }: Change, increase: number): void {
    events.count += 1;
    events.latest.push({ time: timeMs, from: this.#value, to: value, increase: rounded(increase, 12) });
    if (events.latest.length > EVENTS_MAX) events.latest.shift();
  }

  #isInRange(timeMs: number): boolean {
    return timeMs >= this.#plan.sinceMs && timeMs < this.#plan.beforeMs;
  }
}

function hasChanges(changes: PendingChange[]): changes is [PendingChange, ...PendingChange[]] {
  return changes.length > 0;
}

/** Removes floating-point noise from a difference, and keeps it finite so that JSON can represent it. */
function rounded(difference: number, digits: number): number {
  return Math.max(-Number.MAX_VALUE, Math.min(Number.MAX_VALUE, Number(difference.toPrecision(digits))));
}
