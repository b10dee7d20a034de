/** The arithmetic of schedules, which needs no calendar. */
import { limits } from "../../base/limits/limits.js";
import type { Schedule } from "./commands.js";

const DELAY_MS_MAX = limits.delayDaysMax * 86_400_000;
/** The shortest period of a schedule, so one that is not late has missed no second time. */
const LATE_MS = 1_000;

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
  if (old.dueMs === UNTIMED) return false;
  const before = old.schedule;
  const isSameStart = before.startMs === schedule.startMs;
  const isOwed = old.dueMs <= nowMs;
  if ("cron" in schedule) {
    const isSameRule = "cron" in before && before.cron === schedule.cron && before.zone === schedule.zone;
    if (!isSameRule || isSameStart) return isSameRule;
    // The first time was found before the command was committed, so the old schedule may have published it since.
    if (dueMs <= nowMs) return isOwed || old.hasOccurred;
    return isOwed && !isPostponed(schedule, dateMs);
  }
  const { everyMs } = schedule;
  if ("cron" in before || before.everyMs !== everyMs) return false;
  return isSameStart || (isOwed && nextOnGrid(old.dueMs, everyMs, nowMs) === dueMs);
}
