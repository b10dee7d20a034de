/**
 * Applies the command that publishes the messages of repeating schedules when they are due. The leader
 * proposes that command in src/services/schedules/schedule-keeper.ts.
 */

import { type CommandResult, DONE, type EffectList } from "../../effects.ts";
import {
  LAST_OCCURRENCE_SINCE,
  LATE_OCCURRENCES_SINCE,
  WILDCARD_SCHEDULES_SINCE,
} from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import type { Occurrence, RecurCommand } from "../commands.ts";
import { decodeBody } from "../delay-records.ts";
import type { RepeatingPublish } from "../delays.ts";
import { hasFixedTime, isLate, isRepeat, lastOnGrid, nextOnGrid, UNTIMED } from "../schedule-times.ts";
import { publishDue, publishWaiting } from "./delay-commands.ts";
import { waitsForDate } from "./follow-dates.ts";

/**
 * Limits how many overdue one-time delayed messages are published by a single `recur` command, the command
 * that runs due schedules. This bounds how long the command blocks the event loop.
 */
const DELAYS_PER_COMMAND = { messages: 1_024, bytes: 1024 * 1024 } as const;

interface PendingOccurrence {
  readonly waiting: RepeatingPublish;
  /**
   * The most recent time at which the repeating publish should have run. After an outage, it is the last of
   * the missed runs.
   */
  readonly lastMs: number;
  readonly followingMs: number;
}

/**
 * Publishes the messages of the repeating schedules that are due. After an outage, each schedule runs once.
 * From cluster version 8, they run in the order of their most recent missed runs. If one schedule opens a
 * valve and another closes it, the valve thus ends up as it would have without the outage.
 */
export function applyRecur(state: State, command: RecurCommand, effects: EffectList): CommandResult {
  const { delays } = state;
  const all = command.occurrences.flatMap((occurrence) => pendingOccurrenceOf(state, occurrence) ?? []);
  const isOrdered = state.clusterVersion >= LATE_OCCURRENCES_SINCE;
  if (isOrdered)
    all.sort((one, other) => one.lastMs - other.lastMs || one.waiting.number - other.waiting.number);
  const { messages, bytes } = delays;
  const publishDelays = (throughMs: number): boolean => {
    const waits = (): boolean => delays.nextDueMs() !== 0 && delays.nextDueMs() <= throughMs;
    const mayBegin =
      messages - delays.messages < DELAYS_PER_COMMAND.messages &&
      bytes - delays.bytes < DELAYS_PER_COMMAND.bytes;
    if (mayBegin && waits()) publishDue(state, effects, throughMs);
    return !waits();
  };
  for (const { waiting, lastMs, followingMs } of all) {
    if (isOrdered && !publishDelays(lastMs)) return DONE;
    if (waiting.dueMs === UNTIMED) delays.moveOn(waiting, followingMs);
    // Skip the schedule if it is no longer due. The command may list it twice, and the first entry has then
    // already run it.
    if (waiting.dueMs > state.timeMs || exceedsBudget(state, waiting)) continue;
    occur(state, waiting, lastMs, effects);
    delays.moveOn(waiting, followingMs);
  }
  publishDelays(Math.min(command.delaysThroughMs ?? 0, state.timeMs));
  return DONE;
}

/**
 * Publishes one occurrence of a schedule, unless it has expired or is a duplicate caused by setting the
 * clocks back.
 */
function occur(state: State, waiting: RepeatingPublish, dueMs: number, effects: EffectList): void {
  const { clusterVersion, calendar, delays } = state;
  if (skipsRepeats(state, waiting)) {
    const dateMs = Math.max(1, dueMs + calendar.offsetMs);
    if (isRepeat(dateMs, waiting.lastDateMs)) return;
    waiting.lastDateMs = dateMs;
  }
  const isExpired = clusterVersion >= LATE_OCCURRENCES_SINCE && hasExpired(waiting, dueMs, state.timeMs);
  delays.tally[isExpired ? "expired" : publishWaiting(state, waiting, effects, dueMs)] += waiting.count;
}

/**
 * Returns whether a schedule skips the occurrences that come again after the clocks are set back. "Daily at 09:00"
 * must not run twice, whereas "every 10 s" must keep running. Cluster version 9 skipped those of wildcard schedules too.
 */
function skipsRepeats(state: State, waiting: RepeatingPublish): boolean {
  const { schedule } = waiting;
  if (state.clusterVersion < LAST_OCCURRENCE_SINCE) return false;
  if (state.clusterVersion >= WILDCARD_SCHEDULES_SINCE && !hasFixedTime(schedule)) return false;
  // An interval without a start time has itself as its initial delay, and does not follow the wall clock.
  return "cron" in schedule || (schedule.startMs !== schedule.everyMs && waitsForDate(state, waiting));
}

function pendingOccurrenceOf(
  { delays, timeMs }: State,
  { number, dueMs, nextMs, lastMs = dueMs }: Occurrence,
): PendingOccurrence | null {
  const waiting = delays.schedules.get(number);
  if (waiting === undefined || waiting.dueMs !== dueMs || dueMs > timeMs) return null;
  const { schedule } = waiting;
  // `nextMs` is when the leader wants this cron schedule to run next. If that time has already passed too, do
  // nothing and let the leader propose a later one. Otherwise the schedule would publish twice in a row,
  // although missed runs should produce only one message.
  if ("cron" in schedule)
    return nextMs > timeMs ? { waiting, lastMs: Math.min(lastMs, timeMs), followingMs: nextMs } : null;
  const { everyMs } = schedule;
  return {
    waiting,
    lastMs: lastOnGrid(dueMs, everyMs, timeMs),
    followingMs: nextOnGrid(dueMs, everyMs, timeMs),
  };
}

function hasExpired(waiting: RepeatingPublish, dueMs: number, nowMs: number): boolean {
  if (!isLate(dueMs, nowMs)) return false;
  const { expirySeconds } = decodeBody(waiting.body, nowMs);
  return expirySeconds !== null && nowMs - dueMs > 1_000 * expirySeconds;
}

/**
 * Returns whether overdue one-time delayed messages must wait for the leader to publish them together with
 * the overdue repeating ones. That keeps them in order after an outage: a cron run missed at 09:00 must
 * precede a message delayed until 09:05. Only the leader computes the times of cron runs.
 */
export function holdsDelays({ clusterVersion, delays, timeMs }: State): boolean {
  if (clusterVersion < LATE_OCCURRENCES_SINCE || delays.schedules.size === 0) return false;
  const dueMs = delays.nextDueMs();
  return dueMs !== 0 && isLate(dueMs, timeMs);
}

/**
 * Returns whether a repeating publish is blocked because its topic's retention rule has reached its byte
 * limit and rejects publishes. A one-time delayed publish is allowed past that limit, but a repeating one
 * would keep adding data forever.
 */
function exceedsBudget({ retention }: State, { topic }: RepeatingPublish): boolean {
  const rule = retention.mayRefuse ? retention.current.matching(topic)[0] : undefined;
  return rule !== undefined && retention.isRefusing(rule);
}

/**
 * Lets the leader find the repeating publishes that are due, so that it can propose a command to run them.
 * `takeDue` and `putBack` change only this node's timer queue, not the replicated state.
 */
export interface SchedulesView {
  byNumber(number: number): RepeatingPublish | undefined;
  /**
   * Returns the earliest due time among the schedules that `takeDue` has not returned, or 0 if there is none.
   */
  nextDueMs(): number;
  /**
   * Takes a schedule that is due at `nowMs` off this node's timer queue, and returns it. The schedule itself
   * is not deleted. Every due schedule is returned at least once, but the caller must tolerate duplicates.
   */
  takeDue(nowMs: number): RepeatingPublish | undefined;
  putBack(schedule: RepeatingPublish): void;
  exceedsBudget(schedule: RepeatingPublish): boolean;
  skipsRepeats(schedule: RepeatingPublish): boolean;
  holdsDelays(): boolean;
}

export function schedulesOf(state: State): SchedulesView {
  const { schedules, dueSchedules } = state.delays;
  return {
    byNumber: (number) => schedules.get(number),
    nextDueMs: () => dueSchedules.nextMs(),
    takeDue: (nowMs) => dueSchedules.take(nowMs),
    putBack: (schedule) => dueSchedules.changed(schedule),
    exceedsBudget: (schedule) => exceedsBudget(state, schedule),
    skipsRepeats: (schedule) => skipsRepeats(state, schedule),
    holdsDelays: () => holdsDelays(state),
  };
}
