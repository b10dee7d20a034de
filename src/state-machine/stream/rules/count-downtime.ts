/**
 * Handles an outage that the cluster noticed only after it had restarted. The expiries and delays that were
 * running when the cluster stopped are shortened by the outage's length.
 */
import { type PendingPublish, RepeatingPublish } from "../../delays/delays.ts";
import { waitsForDate } from "../../delays/rules/follow-dates.ts";
import { type CommandResult, DONE } from "../../effects.ts";
import { CHANGED_SESSION } from "../../sessions/session-state.ts";
import type { State } from "../../state.ts";
import type { CountDowntimeCommand } from "../commands.ts";
import { shortened } from "../missed-downtime.ts";

/**
 * Accounts for an outage during which the cluster's clock stood still, by subtracting its length from the
 * expiries and delays that were running. Anything that becomes due is processed with the next log entry.
 */
export function applyCountDowntime(state: State, downtime: CountDowntimeCommand): CommandResult {
  const { stoppedMs } = downtime;
  if (stoppedMs <= state.missedDowntime.lastStopMs || stoppedMs >= state.timeMs) return DONE;
  state.missedDowntime.add(downtime);
  state.retained.changeExpiries(({ timestampMs, expiresAtMs }) =>
    timestampMs <= stoppedMs ? shortened(expiresAtMs, downtime) : expiresAtMs,
  );
  state.delays.retime((waiting) =>
    beganBefore(waiting, downtime) && !waitsForDate(state, waiting) ? shortened(waiting.dueMs, downtime) : 0,
  );
  shortenSessions(state, downtime);
  return DONE;
}

function beganBefore(waiting: PendingPublish, { stoppedMs, nextDelay }: CountDowntimeCommand): boolean {
  if (waiting.number >= nextDelay) return false;
  if (!(waiting instanceof RepeatingPublish && waiting.hasOccurred)) return true;
  return "everyMs" in waiting.schedule && waiting.dueMs - waiting.schedule.everyMs <= stoppedMs;
}

function shortenSessions({ sessions }: State, downtime: CountDowntimeCommand): void {
  const endOf = (endMs: number, seconds: number): number =>
    endMs - 1_000 * seconds <= downtime.stoppedMs ? shortened(endMs, downtime) : endMs;
  for (const session of sessions.all()) {
    const endsAtMs = endOf(session.endsAtMs, session.expirySeconds);
    const willAtMs = endOf(session.willAtMs, session.will?.delaySeconds ?? 0);
    if (endsAtMs === session.endsAtMs && willAtMs === session.willAtMs) continue;
    session.endsAtMs = endsAtMs;
    session.willAtMs = willAtMs;
    sessions.touch(session, CHANGED_SESSION);
    sessions.schedule(session);
  }
}
