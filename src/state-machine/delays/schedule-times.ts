/** The arithmetic of schedules, which needs no calendar. */
import { limits } from "../../base/limits/limits.js";
import type { Schedule } from "./commands.js";

const DELAY_MS_MAX = limits.delayDaysMax * 86_400_000;
/** The shortest period of a schedule, so one that is not late has missed no second time. */
const LATE_MS = 1_000;
/**
 * A last occurrence that lies further ahead than this is ignored. Otherwise one run under a clock that was a
 * year ahead would silence the schedule for a year.
 */
const REMEMBERED_MS = 3 * 3_600_000;

export function isLate(dueMs: number, nowMs: number): boolean {
  return nowMs - dueMs >= LATE_MS;
}

/** The due time of a cron schedule whose next time the leader has to find anew. It is no occurrence. */
export const UNTIMED = 1;

/** The first of `fromMs`, `fromMs + everyMs` and so on that lies after `nowMs`. */
export function nextOnGrid(fromMs: number, everyMs: number, nowMs: number): number {
  return fromMs > nowMs ? fromMs : nowMs + everyMs - ((nowMs - fromMs) % everyMs);
}

/** The last of those times that is not after `nowMs`, which must not lie before `fromMs`. */
export function lastOnGrid(fromMs: number, everyMs: number, nowMs: number): number {
  return nextOnGrid(fromMs, everyMs, nowMs) - everyMs;
}

/** Whether a schedule whose last occurrence was at `lastDateMs` has already been through this date. */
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

/** A start is a delay or a time. As a time, even the longest delay lies before 1981. */
function isPostponed({ startMs }: Schedule, dateMs: number): boolean {
  return startMs > dateMs || (startMs > 0 && startMs <= DELAY_MS_MAX);
}

/**
 * Whether a schedule takes over the next occurrence of the one that it replaces. A program may register its schedules at every start,
 * which must neither put an occurrence off, nor repeat or drop one.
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
  const isOwed = old.dueMs <= nowMs;
  if ("cron" in schedule) {
    // The first time was found before the command was committed, so the old schedule may have published it since.
    if (dueMs <= nowMs) return isOwed || old.hasOccurred;
    return isOwed && !isPostponed(schedule, dateMs);
  }
  return isOwed && nextOnGrid(old.dueMs, schedule.everyMs, nowMs) === dueMs;
}
