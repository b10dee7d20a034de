/** What waits for a date moves with a correction of the dates. What waits for a duration stays. */
import type { State } from "../../state.js";
import { Repeating, type Waiting } from "../delays.js";
import { nextOnGrid, UNTIMED } from "../schedule-times.js";

/** A clock that is set back by less repeats no occurrence. */
const REPEATS_FROM_MS = 60_000;

/** The dates have just moved by `stepMs`: forward is positive. */
export function followDates(state: State, stepMs: number): void {
  state.delays.retime((waiting) =>
    isDated(state, waiting, stepMs) ? dueMsAfter(state, waiting, stepMs) : 0,
  );
}

/** A period counts as dated if its times lie on the grid of its start, as they do after `at`. */
function isDated({ calendar }: State, waiting: Waiting, stepMs: number): boolean {
  if (!(waiting instanceof Repeating)) return waiting.isDated;
  const { schedule, dueMs } = waiting;
  if ("cron" in schedule) return dueMs !== UNTIMED;
  return (dueMs + calendar.offsetMs - stepMs - schedule.startMs) % schedule.everyMs === 0;
}

function dueMsAfter({ timeMs, dateMs }: State, waiting: Waiting, stepMs: number): number {
  const dueMs = Math.max(UNTIMED + 1, waiting.dueMs - stepMs);
  if (!(waiting instanceof Repeating) || stepMs > -REPEATS_FROM_MS || dueMs <= timeMs) return dueMs;
  // Its next time was found under the wrong clock, and could be a year away.
  const { schedule } = waiting;
  const { startMs } = schedule;
  if (startMs > dateMs && !waiting.hasOccurred) return dueMs;
  if ("cron" in schedule) return UNTIMED;
  return timeMs + nextOnGrid(startMs, schedule.everyMs, dateMs) - dateMs;
}
