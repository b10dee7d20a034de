/** Publishing the occurrences of schedules, which the leader proposes (schedules/schedule-keeper.ts). */
import { SCHEDULES_SINCE } from "../../behaviour.js";
import { type CommandResult, DONE, type EffectList, UPGRADE_PENDING } from "../../effects.js";
import type { State } from "../../state.js";
import type { RecurCommand } from "../commands.js";
import type { Repeating } from "../delays.js";
import { nextOnGrid } from "../schedule-times.js";
import { publishWaiting } from "./delay-commands.js";

export function applyRecur(state: State, { occurrences }: RecurCommand, effects: EffectList): CommandResult {
  if (state.behaviour < SCHEDULES_SINCE) return UPGRADE_PENDING;
  const { delays, timeMs } = state;
  for (const { number, dueMs, nextMs } of occurrences) {
    const waiting = delays.schedules.get(number);
    if (waiting === undefined || waiting.dueMs !== dueMs || dueMs > timeMs) continue;
    const { schedule } = waiting;
    const followingMs = "cron" in schedule ? nextMs : nextOnGrid(dueMs, schedule.everyMs, timeMs);
    // A proposal that waited until its next time had passed would make a second late message. The leader proposes anew.
    if (followingMs <= timeMs || exceedsBudget(state, waiting)) continue;
    delays.tally[publishWaiting(state, waiting, effects)] += waiting.count;
    delays.moveOn(waiting, followingMs);
  }
  return DONE;
}

/** A single delay passes a full budget, but a schedule would overrun it without end. */
function exceedsBudget({ retention }: State, { topic }: Repeating): boolean {
  const rule = retention.mayRefuse ? retention.current.matching(topic)[0] : undefined;
  return rule !== undefined && retention.isRefusing(rule);
}

/** The schedules, as the leader needs them. Their order of due times decides no result, so taking from it changes no state. */
export interface SchedulesView {
  byNumber(number: number): Repeating | undefined;
  /** Of those that were not taken; 0 for none. */
  nextDueMs(): number;
  /** Gives each due time at least once. */
  takeDue(nowMs: number): Repeating | undefined;
  putBack(schedule: Repeating): void;
  exceedsBudget(schedule: Repeating): boolean;
}

export function schedulesOf(state: State): SchedulesView {
  const { schedules, dueSchedules } = state.delays;
  return {
    byNumber: (number) => schedules.get(number),
    nextDueMs: () => dueSchedules.nextMs(),
    takeDue: (nowMs) => dueSchedules.take(nowMs),
    putBack: (schedule) => dueSchedules.changed(schedule),
    exceedsBudget: (schedule) => exceedsBudget(state, schedule),
  };
}
