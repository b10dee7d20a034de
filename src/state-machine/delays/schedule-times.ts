/** Time calculations for schedules that need no calendar or time zone data. */
import { limits } from "../../base/limits/limits.js";
import type { Schedule } from "./commands.js";

const DELAY_MS_MAX = limits.delayDaysMax * 86_400_000;
/**
 * The delay from which an occurrence counts as late. It equals the shortest allowed interval, so a schedule
 * that is not late cannot have missed a second occurrence.
 */
const LATE_MS = 1_000;
/**
 * After the wall clock is set back by up to this much, a schedule skips the runs that it has already
 * published. Without this limit, one run under a clock that was a year ahead would suspend the schedule for a
 * year.
 */
const REMEMBERED_MS = 3 * 3_600_000;

export function isLate(dueMs: number, nowMs: number): boolean {
  return nowMs - dueMs >= LATE_MS;
}

/**
 * A sentinel due time for a cron schedule whose next time the leader must recompute. Nothing is published for
 * it.
 */
export const UNTIMED = 1;

/** Returns the first time in the series `fromMs`, `fromMs + everyMs`, ... that is after `nowMs`. */
export function nextOnGrid(fromMs: number, everyMs: number, nowMs: number): number {
  return fromMs > nowMs ? fromMs : nowMs + everyMs - ((nowMs - fromMs) % everyMs);
}

/**
 * Returns the last time in the series `fromMs`, `fromMs + everyMs`, ... that is not after `nowMs`. `nowMs`
 * must be at least `fromMs`.
 */
export function lastOnGrid(fromMs: number, everyMs: number, nowMs: number): number {
  return nextOnGrid(fromMs, everyMs, nowMs) - everyMs;
}

/**
 * Returns whether an occurrence at `dateMs` would be a duplicate, because the schedule already ran at
 * `lastDateMs` before the clocks were set back.
 */
export function isRepeat(dateMs: number, lastDateMs: number): boolean {
  return dateMs <= lastDateMs && lastDateMs - dateMs < REMEMBERED_MS;
}

export function isSameRule(one: Schedule, other: Schedule): boolean {
  if ("cron" in one) return "cron" in other && one.cron === other.cron && one.zone === other.zone;
  return "everyMs" in other && one.everyMs === other.everyMs;
}

interface Timed {
  readonly schedule: Schedule;
  readonly dueMs: number;
}

/**
 * Returns whether a schedule asks to start later than now. `startMs` holds either a delay or a timestamp.
 * They are told apart by size: read as a timestamp, even the longest delay is before 1981.
 */
function isPostponed({ startMs }: Schedule, dateMs: number): boolean {
  return startMs > dateMs || (startMs > 0 && startMs <= DELAY_MS_MAX);
}

/**
 * Returns whether a schedule inherits the next occurrence of the schedule that it replaces. A program may
 * register its schedules at every startup, and that must not postpone, repeat or drop an occurrence.
 */
export function continues(
  old: Timed & { readonly hasOccurred: boolean },
  { schedule, dueMs }: Timed,
  nowMs: number,
  dateMs = nowMs,
): boolean {
  if (old.dueMs === UNTIMED || !isSameRule(old.schedule, schedule)) return false;
  const before = old.schedule;
  if (before.startMs === schedule.startMs) return true;
  const isPending = old.dueMs <= nowMs;
  if ("cron" in schedule) {
    // The new schedule's first run became due while its command was being committed. The schedule that it
    // replaces may already have published that run, which must not be published twice.
    if (dueMs <= nowMs) return isPending || old.hasOccurred;
    return isPending && !isPostponed(schedule, dateMs);
  }
  return isPending && nextOnGrid(old.dueMs, schedule.everyMs, nowMs) === dueMs;
}
