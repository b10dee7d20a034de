/** Time calculations for schedules that need no calendar or time zone data. */
import { limits } from "../../base/limits/limits.ts";
import type { CronRule, Schedule } from "./commands.ts";

const DAY_MS = 86_400_000;
const DELAY_MS_MAX = limits.delayDaysMax * DAY_MS;
/**
 * A scheduled publish counts as late once it is overdue by this much. The value equals the shortest interval
 * that a schedule may have, so a schedule that is not late has at most one run due.
 */
const LATE_MS = 1_000;
/**
 * The longest time for which a schedule skips runs after the wall clock is set back. If the clock goes from
 * 10:00 back to 08:00, the 09:00 run is not repeated. Without this limit, correcting a clock that was a year
 * ahead would suspend the schedule for a year.
 */
const REMEMBERED_MS = 3 * 3_600_000;
/**
 * Matches cron expressions with no `*` or step before the last three fields, and the names that stand for such
 * an expression. The cron library makes the same distinction at a daylight saving change.
 */
const FIXED_TIME = /^(?:[\d, -]+(?: \S+){3}|@(?!hourly$)[a-z]+)$/i;

/**
 * Returns whether a rule names times of day, such as "daily at 09:00". All others, such as "every 5 minutes", are
 * what cron calls wildcard jobs. The result affects replicated state, so a change requires a new cluster version.
 */
export function hasFixedTime(rule: Pick<CronRule, "cron"> | { readonly everyMs: number }): boolean {
  return "cron" in rule ? FIXED_TIME.test(rule.cron) : rule.everyMs >= DAY_MS;
}

export function isLate(dueMs: number, nowMs: number): boolean {
  return nowMs - dueMs >= LATE_MS;
}

/**
 * A special due time that means that a cron schedule's next run is unknown, because the wall clock was set
 * back. It lies in the past, so the leader finds the schedule due and computes the real time. No message is
 * published in that step.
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
 * Returns whether a schedule asks to start later than `dateMs`, the current wall-clock time. `startMs` is
 * either an initial delay or a Unix timestamp. A value up to the longest allowed delay is taken as a delay,
 * because as a timestamp it would be before 1981.
 */
function isPostponed({ startMs }: Schedule, dateMs: number): boolean {
  return startMs > dateMs || (startMs > 0 && startMs <= DELAY_MS_MAX);
}

/**
 * Returns whether a schedule that replaces `old` should keep the time of `old`'s next run. Client programs
 * often register the same schedules again whenever they start, and that must not postpone, repeat or drop a
 * run.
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
    // A client may register "daily at 09:00" again at 08:59:59, so that it is already due when the command is
    // applied. Keep the old schedule's timing if that schedule is about to run or has run. Starting afresh
    // could publish the 09:00 message twice.
    if (dueMs <= nowMs) return isPending || old.hasOccurred;
    return isPending && !isPostponed(schedule, dateMs);
  }
  return isPending && nextOnGrid(old.dueMs, schedule.everyMs, nowMs) === dueMs;
}
