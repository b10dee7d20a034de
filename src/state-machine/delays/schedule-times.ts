/** The arithmetic of schedules, which needs no calendar. */
import type { Schedule } from "./commands.js";

/** The first of `fromMs`, `fromMs + everyMs` and so on that lies after `nowMs`. */
export function nextOnGrid(fromMs: number, everyMs: number, nowMs: number): number {
  return fromMs > nowMs ? fromMs : nowMs + everyMs - ((nowMs - fromMs) % everyMs);
}

interface Timed {
  readonly schedule: Schedule;
  readonly dueMs: number;
}

/**
 * Whether a schedule takes over the next occurrence of the one that it replaces. A program may register its schedules at every start,
 * which must neither put an occurrence off, nor repeat or drop one.
 */
export function continues(old: Timed, { schedule, dueMs }: Timed, nowMs: number): boolean {
  const before = old.schedule;
  const isSameStart = before.startMs === schedule.startMs;
  const isOwed = old.dueMs <= nowMs;
  if ("cron" in schedule) {
    const isSameRule = "cron" in before && before.cron === schedule.cron && before.zone === schedule.zone;
    // The first time was found before the command was committed, so the old schedule may have published it since.
    const mayBePublished = dueMs <= nowMs && before.startMs <= nowMs;
    const isPostponed = schedule.startMs > nowMs;
    return isSameRule && (isSameStart || (isOwed && !isPostponed) || mayBePublished);
  }
  const { everyMs } = schedule;
  if ("cron" in before || before.everyMs !== everyMs) return false;
  return isSameStart || (isOwed && nextOnGrid(old.dueMs, everyMs, nowMs) === dueMs);
}
