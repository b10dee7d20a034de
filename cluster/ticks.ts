/** The pace of a member's ticks. A leader without other members sends no heartbeats and needs no election, so it ticks seldom. */
import { RestingTimer } from "../common/resting-timer.js";
import type { RaftNodeOptions } from "./node-options.js";

/** Ticks between two runs of the periodic membership and snapshot checks. */
const CHORE_TICKS = 4;
/** The length of a rest, and of the time before the first one. */
const REST_TICKS = 20;

interface Ticked {
  /** `ticks` is more than 1 after a rest. */
  tick(ticks: number): void;
  chore(): void;
  leadsAlone(): boolean;
}

/** The caller wakes the timer when the membership changes. */
export function startTicks({ ticker, limits, space }: RaftNodeOptions, member: Ticked): RestingTimer {
  let runs = 0;
  const mayRest = (): boolean =>
    runs >= REST_TICKS && member.leadsAlone() && (space?.tightLogBytes() ?? null) === null;
  return new RestingTimer({
    clock: ticker,
    periodMs: limits.tickMs,
    task(ticks) {
      member.tick(ticks);
      runs += 1;
      if (ticks > 1 || runs % CHORE_TICKS === 0) member.chore();
    },
    restMs: () => (mayRest() ? REST_TICKS * limits.tickMs : 0),
  });
}
