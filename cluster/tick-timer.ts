/** The timer that drives a member's Raft ticks and periodic maintenance. */

import { IdleAwareTimer } from "../common/idle-aware-timer.ts";
import type { Ticker } from "./base/types.ts";
import type { Space } from "./disk-pressure.ts";

/** The number of ticks between runs of the periodic membership and snapshot checks. */
const MAINTENANCE_TICKS = 4;
/**
 * In a single-member cluster, which needs no heartbeats or elections, the Raft timer fires only once in this
 * many ticks. After startup, it first runs at full speed for the same number of ticks.
 */
const IDLE_TICKS = 20;

interface TickOptions {
  readonly ticker: Ticker;
  readonly limits: { readonly tickMs: number };
  readonly space?: Space | undefined;
}

interface Ticked {
  /**
   * Handles a timer tick. `ticks` is the number of elapsed tick periods, which exceeds 1 while the timer is
   * slowed down.
   */
  tick(ticks: number): void;
  runMaintenance(): void;
  leadsAlone(): boolean;
}

/**
 * Starts the timer that drives Raft ticks and periodic maintenance. Unless disk space is low, the timer slows
 * down while this node is the leader and the only member, because it then needs no heartbeats or elections.
 * The caller must wake the timer when the membership changes.
 */
export function startTicks({ ticker, limits, space }: TickOptions, member: Ticked): IdleAwareTimer {
  let runs = 0;
  const mayRest = (): boolean =>
    runs >= IDLE_TICKS && member.leadsAlone() && (space?.tightLogBytes() ?? null) === null;
  return new IdleAwareTimer({
    clock: ticker,
    periodMs: limits.tickMs,
    task(ticks) {
      member.tick(ticks);
      runs += 1;
      if (ticks > 1 || runs % MAINTENANCE_TICKS === 0) member.runMaintenance();
    },
    restMs: () => (mayRest() ? IDLE_TICKS * limits.tickMs : 0),
  });
}
