/** Abortable waits, and backoff with full jitter so that clients do not all return at once. */

const CEILING_MS_MAX = 10_000;

/**
 * The wait before try `attempt` (1 is the first repeat), milliseconds: anything from 0 to a ceiling that begins at `firstCeilingMs` and
 * doubles up to 10 s.
 */
export function fullJitterMs(attempt: number, firstCeilingMs: number): number {
  return Math.random() * Math.min(CEILING_MS_MAX, firstCeilingMs * 2 ** (attempt - 1));
}

/** Resolves after `ms` milliseconds, or as soon as `signal` is aborted. */
export function pause(ms: number, signal: AbortSignal | undefined): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    signal?.addEventListener("abort", end);
    if (signal?.aborted === true) end();
  });
}
