/** What waits for a date moves with a correction of the dates. What waits for a duration stays. */
import type { State } from "../../state.js";
import { Repeating, type Waiting } from "../delays.js";
import { nextOnGrid, UNTIMED } from "../schedule-times.js";

/** A schedule keeps its next date if the clocks are set back by less than this. */
const RETIMED_FROM_MS = 60_000;

/** The dates have just moved by `stepMs`: forward is positive. */
export function followDates(state: State, stepMs: number): void {
  state.delays.retime((waiting) =>
    waitsForDate(state, waiting, stepMs) ? dueMsAfter(state, waiting, stepMs) : 0,
  );
}

/** Whether the publish is due at a date, and not after a duration. The dates have just moved by `stepMs`. */
export function waitsForDate({ calendar }: State, waiting: Waiting, stepMs = 0): boolean {
  if (!(waiting instanceof Repeating)) return waiting.isDated;
  const { schedule, dueMs } = waiting;
  if ("cron" in schedule) return dueMs !== UNTIMED;
  // The times of a period lie on the grid of its start if that was given as a date.
  return (dueMs + calendar.offsetMs - stepMs - schedule.startMs) % schedule.everyMs === 0;
}

function dueMsAfter({ timeMs, dateMs }: State, waiting: Waiting, stepMs: number): number {
  const dueMs = Math.max(UNTIMED + 1, waiting.dueMs - stepMs);
  if (!(waiting instanceof Repeating) || stepMs > -RETIMED_FROM_MS || dueMs <= timeMs) return dueMs;
  // Its next time was found under the wrong clock, and could be a year away.
  const { schedule } = waiting;
  const { startMs } = schedule;
  if (startMs > dateMs && !waiting.hasOccurred) return dueMs;
  if ("cron" in schedule) return UNTIMED;
  return timeMs + nextOnGrid(startMs, schedule.everyMs, dateMs) - dateMs;
}
