/** Computes the due time that clients are shown for a delayed publish or a schedule. */
import { JangadaError } from "../../base/errors.ts";
import type { StateQueries } from "../../replica/broker.ts";
import type { DelayedView } from "../../state-machine/delays/delay-view.ts";
import { isRepeat, nextOnGrid, UNTIMED } from "../../state-machine/delays/schedule-times.ts";
import { nextOccurrence } from "./cron.ts";

/**
 * Returns the log time at which `waiting` next publishes. That differs from its stored due time only after the
 * clocks were set back: the stored time can then be an occurrence that will be skipped as a repeat, or one that
 * the leader has yet to compute.
 */
export function nextRunMs(
  { schedules, calendar: { offsetMs } }: Pick<StateQueries, "schedules" | "calendar">,
  waiting: DelayedView,
  nowMs: number,
): number {
  const repeating = schedules.byNumber(waiting.number);
  if (repeating === undefined) return waiting.dueMs;
  const { schedule, dueMs, lastDateMs } = repeating;
  const dateAfter = (dateMs: number): number =>
    "cron" in schedule
      ? nextOccurrence(schedule, dateMs)
      : nextOnGrid(dueMs + offsetMs, schedule.everyMs, dateMs);
  try {
    const dateMs = dueMs === UNTIMED ? dateAfter(nowMs + offsetMs) : dueMs + offsetMs;
    const isSkipped = isRepeat(dateMs, lastDateMs) && schedules.skipsRepeats(repeating);
    return (isSkipped ? dateAfter(lastDateMs) : dateMs) - offsetMs;
  } catch (error) {
    // The schedule may have been created through a node that knows more time zones than this one.
    if (error instanceof JangadaError) return dueMs;
    throw error;
  }
}
