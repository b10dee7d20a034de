/** Keeps operators who repeat a costly question from taking the node's time. */
import type { Clock } from "../../base/runtime/clock.js";

/** Work up to this long is repeated for every caller. */
const CHEAP_MS = 50;

/** Callers share a running `work`, and the result of a long one is reused for `factor` times its duration: by default it takes a fifth of the time at most. */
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
      if (overMs > 0) clock.after(factor * overMs, forget);
      else forget();
    });
    return result;
  };
}
