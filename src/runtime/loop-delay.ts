/**
 * Measures the event loop's delay as `monitorEventLoopDelay` does: the time between two runs of a 10 ms timer. While the loop is
 * almost idle the timer runs once a second, and the idle time counts as punctual runs. A stall that begins in such a second
 * counts only as far as it outlasts it.
 */
import { RestingTimer } from "../../common/resting-timer.js";
import type { Clock } from "./clock.js";

const PERIOD_MS = 10;
const REST_MS = 1_000;
/** Work keeps the timer awake for this many times its length, so it never rests while the loop is 10% busy. */
const AWAKE_FACTOR = 10;
const AWAKE_MS_MAX = 5_000;

/** `activeMs` is the total time that the loop has not waited for events. */
export function watchLoopDelay(
  clock: Clock,
  activeMs: () => number,
  record: (delayMs: number) => void,
): void {
  let last = { atMs: clock.monotonicMs(), activeMs: activeMs() };
  let awakeMs = 0;
  const task = (periods: number): void => {
    const now = { atMs: clock.monotonicMs(), activeMs: activeMs() };
    const passedMs = now.atMs - last.atMs;
    const workedMs = now.activeMs - last.activeMs;
    last = now;
    const punctual = Math.min(periods - 1, (passedMs - workedMs) / PERIOD_MS);
    for (let run = 1; run <= punctual; run += 1) record(PERIOD_MS);
    record(Math.max(PERIOD_MS, passedMs - (periods - 1) * PERIOD_MS));
    awakeMs = Math.min(AWAKE_MS_MAX, Math.max(0, awakeMs + AWAKE_FACTOR * workedMs - passedMs));
  };
  new RestingTimer({ clock, periodMs: PERIOD_MS, task, restMs: () => (awakeMs > 0 ? 0 : REST_MS) });
}
