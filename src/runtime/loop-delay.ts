/**
 * Measures the event loop's delay as `monitorEventLoopDelay` does: the time between two runs of a 10 ms timer. While the loop is
 * mostly idle the timer rests, because waking up costs more than a message, and the idle time counts as punctual runs. A stall
 * that begins in a rest counts only as far as it outlasts it.
 */
import { RestingTimer } from "../../common/resting-timer.js";
import type { Clock } from "./clock.js";

const PERIOD_MS = 10;
/** The timer rests this long while the loop is less busy than the share; the first that applies counts. */
const RESTS = [
  { busyShare: 0.1, restMs: 1_000 },
  { busyShare: 0.3, restMs: 50 },
] as const;
/** Work beyond a share puts its rest off, by this long at most. */
const AWAKE_MS_MAX = 5_000;

/** `activeMs` is the total time that the loop has not waited for events. */
export function watchLoopDelay(
  clock: Clock,
  activeMs: () => number,
  record: (delayMs: number) => void,
): void {
  let last = { atMs: clock.monotonicMs(), activeMs: activeMs() };
  const rests = RESTS.map((rest) => ({ ...rest, awakeMs: 0 }));
  const task = (periods: number): void => {
    const now = { atMs: clock.monotonicMs(), activeMs: activeMs() };
    const passedMs = now.atMs - last.atMs;
    const workedMs = now.activeMs - last.activeMs;
    last = now;
    const punctual = Math.min(periods - 1, (passedMs - workedMs) / PERIOD_MS);
    for (let run = 1; run <= punctual; run += 1) record(PERIOD_MS);
    record(Math.max(PERIOD_MS, passedMs - (periods - 1) * PERIOD_MS));
    for (const rest of rests)
      rest.awakeMs = Math.min(AWAKE_MS_MAX, Math.max(0, rest.awakeMs + workedMs / rest.busyShare - passedMs));
  };
  const restMs = (): number => rests.find(({ awakeMs }) => awakeMs === 0)?.restMs ?? 0;
  new RestingTimer({ clock, periodMs: PERIOD_MS, task, restMs });
}
