/**
 * Reschedules delayed publishes after a clock correction. A publish that is due at a date follows the
 * corrected clock, and one that is due after a duration is unaffected.
 */
import { MAJORITY_TIME_SINCE, WILDCARD_SCHEDULES_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import { type PendingPublish, RepeatingPublish } from "../delays.ts";
import { nextOnGrid, UNTIMED } from "../schedule-times.ts";

/**
 * If the wall clock is set back by at least this much, a schedule that follows the wall clock has its next
 * run computed afresh from the corrected time. After a smaller correction, the next run keeps its planned
 * wall-clock time.
 */
const RETIMED_FROM_MS = 60_000;
/**
 * The largest forward correction of the cluster's clock that also brings forward a schedule such as "every 10
 * s". The clock loses a few milliseconds in each election, so such a schedule would otherwise drift later and
 * later. Applies from cluster version 9.
 */
const CATCH_UP_MS_MAX = 1_000;

/**
 * Reschedules the publishes that are due at a date, after the clock was corrected by `stepMs`. A positive
 * step is forward.
 */
export function followDates(state: State, stepMs: number): void {
  const isCatchUp = state.clusterVersion >= MAJORITY_TIME_SINCE && stepMs > 0 && stepMs <= CATCH_UP_MS_MAX;
  state.delays.retime((waiting) => {
    const hasInterval = waiting instanceof RepeatingPublish && "everyMs" in waiting.schedule;
    const moves = (isCatchUp && hasInterval) || waitsForDate(state, waiting, stepMs);
    return moves ? dueMsAfter(state, waiting, stepMs) : 0;
  });
}

/**
 * Returns whether a delayed publish is due at a wall-clock time ("at 09:00") rather than after a duration
 * ("in 5 minutes"). If the wall clock was just corrected and the due time is not adjusted yet, pass the size
 * of the correction as `stepMs`.
 */
export function waitsForDate({ calendar }: State, waiting: PendingPublish, stepMs = 0): boolean {
  if (!(waiting instanceof RepeatingPublish)) return waiting.isDated;
  const { schedule, dueMs } = waiting;
  if ("cron" in schedule) return dueMs !== UNTIMED;
  // No flag says whether the schedule is tied to the wall clock, like "every hour from 09:00". Assume so if
  // the wall-clock time of its next run is a whole number of intervals after `startMs`. Other schedules pass
  // this test only by chance.
  return (dueMs + calendar.offsetMs - stepMs - schedule.startMs) % schedule.everyMs === 0;
}

function dueMsAfter(
  { timeMs, dateMs, clusterVersion }: State,
  waiting: PendingPublish,
  stepMs: number,
): number {
  const dueMs = Math.max(UNTIMED + 1, waiting.dueMs - stepMs);
  if (!(waiting instanceof RepeatingPublish) || stepMs > -RETIMED_FROM_MS || dueMs <= timeMs) return dueMs;
  // The wall clock was set back, so compute the schedule's next run again. If the clock had been a year
  // ahead, the planned run would otherwise be a year away.
  const { schedule } = waiting;
  const { startMs } = schedule;
  if (startMs > dateMs && !waiting.hasOccurred) return dueMs;
  if ("cron" in schedule) return UNTIMED;
  // A schedule that has begun does not wait for its start time again, even if that is now in the future.
  const fromMs = clusterVersion >= WILDCARD_SCHEDULES_SINCE ? startMs % schedule.everyMs : startMs;
  return timeMs + nextOnGrid(fromMs, schedule.everyMs, dateMs) - dateMs;
}
