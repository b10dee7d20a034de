/**
 * Computes how much a counter, such as an energy meter, has counted, by applying counter-rules.ts to its
 * readings in time order. This module does no I/O.
 *
 * A repeated value changes nothing, so a false zero may last all night. Nothing here depends on the step of
 * the time series, so neither does its total.
 */
import { areAllPlain, type ChangeStatistics } from "./counter-changes.js";
import {
  type Change,
  type CounterOptions,
  falseValueCount,
  isPlain,
  judge,
  LOOK_AHEAD,
  type Situation,
} from "./counter-rules.js";

/** The maximum length of each list of resets, glitches and jumps. */
export const EVENTS_MAX = 20;
/** The number of changes before a time range that a `Counter` needs to judge the range's first readings. */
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
  readonly first: Readonly<Record<"timeMs" | "value", number>>;
  readonly last: CounterPage["first"];
}

export type CounterPlan = CounterOptions & Readonly<Record<"sinceMs" | "beforeMs", number>>;
/** Adds `to - from` to the step that contains `timeMs`. */
type AddIncrease = (timeMs: number, from: number, to: number) => void;

const noEvents = (): CounterEvents => ({ count: 0, latest: [] });

export class Counter {
  readonly #plan: CounterPlan;
  readonly #addIncrease: AddIncrease;
  readonly #lists: CounterLists = { resets: noEvents(), glitches: noEvents(), jumps: noEvents() };
  readonly #doubts = { fall: noEvents(), size: noEvents() };
  #fallen = 0;
  /** The changes that wait to be compared with later ones, oldest first. */
  readonly #pending: Change[] = [];
  /** The last value that was accepted as true, or NaN before the first reading. */
  #value = Number.NaN;
  /** The last change that counted as it is, with its sign, or 0 if there has been none. */
  #lastChange = 0;
  #lastMs = 0;

  /** `addIncrease` is called in time order for readings within the range, up to a few changes after `add`. */
  constructor(plan: CounterPlan, addIncrease: AddIncrease) {
    this.#plan = plan;
    this.#addIncrease = addIncrease;
  }

  /** Whether readings after the end of the time range can still affect the result. */
  get isWaiting(): boolean {
    return this.#pending.some(({ timeMs }) => this.#isInRange(timeMs));
  }

  /** Takes the next reading in time order, which may lie outside the time range. */
  add(timeMs: number, value: number): void {
    if (Number.isNaN(this.#value)) this.#value = value;
    else if (this.#continuesWith(value)) this.#advance(timeMs, value);
    else if (value !== this.#pending.at(-1)?.value) {
      this.#pending.push({ timeMs, gapMs: timeMs - this.#lastMs, value });
      this.#settle(LOOK_AHEAD);
    }
    this.#lastMs = timeMs;
  }

  /**
   * Adds consecutive readings of one time bucket using only their statistics, so that they need not be read
   * from disk. Returns false, and does nothing, if the caller must pass each reading to `add` instead.
   */
  skip(page: CounterPage): boolean {
    const { first, last, lastChange, fallen } = page;
    const continues = Number.isNaN(this.#value) || this.#continuesWith(first.value);
    if (lastChange !== 0 && !(continues && areAllPlain(page, this.#plan))) return false;
    this.add(first.timeMs, first.value);
    if (lastChange !== 0) {
      this.#count(last.timeMs, first.value, last.value, fallen);
      this.#lastChange = lastChange;
    }
    this.#lastMs = last.timeMs;
    return true;
  }

  /** Processes the buffered readings, and returns what was irregular in the whole time range. */
  finish(): CounterFindings {
    this.#settle(0);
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
      const [{ timeMs, value }] = pending;
      if (isPlain(this.#value, value, this.#plan)) {
        this.#advance(timeMs, value);
        pending.shift();
      } else if (pending.length <= lookAhead) return;
      else
        pending.splice(0, this.#apply({ from: this.#value, lastChange: this.#lastChange, changes: pending }));
    }
  }

  /** Applies the rules to an irregular change, and returns how many changes that has dealt with. */
  #apply(situation: Situation): number {
    const falseValues = situation.changes.slice(0, falseValueCount(situation, this.#plan));
    for (const change of falseValues) this.#report(this.#lists.glitches, change, 0);
    if (falseValues.length > 0) return falseValues.length;

    const [change] = situation.changes;
    const { timeMs, value } = change;
    const { start, isReset, doubt } = judge(situation, this.#plan);
    if (isReset) this.#report(this.#lists.resets, change, value - start);
    if (doubt !== null)
      for (const list of [this.#lists.jumps, this.#doubts[doubt]]) this.#report(list, change, value - start);
    if (start === situation.from) this.#advance(timeMs, value);
    else this.#count(timeMs, start, value, 0);
    return 1;
  }

  /** Counts a change as it is, and remembers it for comparison with later changes. */
  #advance(timeMs: number, value: number): void {
    const from = this.#value;
    this.#lastChange = value - from || this.#lastChange;
    this.#count(timeMs, from, value, Math.max(0, from - value));
  }

  #count(timeMs: number, from: number, to: number, fallen: number): void {
    this.#value = to;
    if (!this.#isInRange(timeMs)) return;
    if (from !== to) this.#addIncrease(timeMs, from, to);
    this.#fallen += fallen;
  }

  #report(events: CounterEvents, { timeMs, value }: Change, increase: number): void {
    if (!this.#isInRange(timeMs)) return;
    events.count += 1;
    events.latest.push({ time: timeMs, from: this.#value, to: value, increase: rounded(increase, 12) });
    if (events.latest.length > EVENTS_MAX) events.latest.shift();
  }

  #isInRange(timeMs: number): boolean {
    return timeMs >= this.#plan.sinceMs && timeMs < this.#plan.beforeMs;
  }
}

function hasChanges(changes: Change[]): changes is [Change, ...Change[]] {
  return changes.length > 0;
}

/** Removes floating-point noise from a difference, and keeps it finite so that JSON can represent it. */
function rounded(difference: number, digits: number): number {
  return Math.max(-Number.MAX_VALUE, Math.min(Number.MAX_VALUE, Number(difference.toPrecision(digits))));
}
