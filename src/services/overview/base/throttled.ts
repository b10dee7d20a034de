/** Limits the CPU time that operators can consume by repeating an expensive query. */
import type { Clock } from "../../../base/runtime/clock.ts";

/** A query that finishes within this time is cheap enough to repeat, so its result is not cached. */
const CHEAP_MS = 50;
/** The longest time for which a result is cached. A run that spans a pause of the process looks very slow. */
const REST_MS_MAX = 120_000;

/** Wraps `work` so that concurrent callers share one run, whose result is then reused for `keepMs`. */
export function cached<Result>(
  clock: Pick<Clock, "monotonicMs">,
  keepMs: number,
  work: () => Promise<Result>,
): () => Promise<Result> {
  let result: Promise<Result> | null = null;
  let untilMs = 0;
  return () => {
    if (result === null || clock.monotonicMs() >= untilMs) {
      untilMs = Number.POSITIVE_INFINITY;
      result = work().finally(() => {
        untilMs = clock.monotonicMs() + keepMs;
      });
    }
    return result;
  };
}

/**
 * Wraps `work` so that concurrent callers share one run. The result of a slow run is cached for about
 * `factor` times its duration, so by default the work uses at most a fifth of the time.
 */
export function throttled<Result>(
  clock: Clock,
  work: () => Promise<Result>,
  factor = 4,
): () => Promise<Result> {
  let result: Promise<Result> | null = null;
  const forget = (): void => {
    result = null;
  };
  return () => {
    const startMs = clock.monotonicMs();
    result ??= work().finally(() => {
      const overMs = clock.monotonicMs() - startMs - CHEAP_MS;
      if (overMs > 0) clock.after(Math.min(factor * overMs, REST_MS_MAX), forget);
      else forget();
    });
    return result;
  };
}
