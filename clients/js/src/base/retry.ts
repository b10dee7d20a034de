/**
 * A retry loop, and exponential backoff with full jitter so that clients do not all retry at the same time.
 */
import { JangadaError, withUnknownOutcome } from "./errors.ts";

export interface RetryPolicy {
  /**
   * Returns the delay in milliseconds after failed attempt number `attempt` (starting at 1), or `undefined`
   * to give up.
   */
  readonly waitMs: (failure: JangadaError, attempt: number) => number | undefined;
  /**
   * Builds the error to throw when the retries end and it is unknown whether the request took effect. For
   * example, one attempt lost its response (`earlier`), and the final attempt was refused (`last`). Throwing
   * only `last` would wrongly suggest that nothing happened.
   */
  readonly unknownOutcome?: (last: JangadaError, earlier: JangadaError) => JangadaError;
  /** Waits before a retry. The default is a timer for the result of `waitMs`. */
  readonly pause?: () => Promise<void>;
}

/**
 * Runs `task` until it succeeds or the policy gives up. Throws the signal's reason on abort, else the last
 * failure.
 */
export async function retrying<Result>(
  task: () => Promise<Result>,
  { waitMs, unknownOutcome = withUnknownOutcome, pause: ownPause }: RetryPolicy,
  signal?: AbortSignal,
): Promise<Result> {
  let unknown: JangadaError | undefined;
  for (let attempt = 1; ; attempt += 1) {
    signal?.throwIfAborted();
    try {
      return await task();
    } catch (failure) {
      signal?.throwIfAborted();
      if (!(failure instanceof JangadaError)) throw failure;
      if (failure.mayBeDone) unknown = failure;
      const ms = waitMs(failure, attempt);
      if (ms === undefined)
        throw unknown === undefined || unknown === failure ? failure : unknownOutcome(failure, unknown);
      await (ownPause?.() ?? pause(ms, signal));
    }
  }
}

const CEILING_MS_MAX = 10_000;
/** The longest delay that `setTimeout` supports. A timer with a longer delay fires immediately. */
export const TIMER_MS_MAX = 2 ** 31 - 1;

/**
 * Returns a random backoff delay in milliseconds for retry number `attempt` (starting at 1). The delay is
 * between 0 and a limit that starts at `firstCeilingMs` and doubles with each retry, up to 10 s.
 */
export function fullJitterMs(attempt: number, firstCeilingMs: number): number {
  return Math.random() * Math.min(CEILING_MS_MAX, firstCeilingMs * 2 ** (attempt - 1));
}

/** Resolves after `ms` milliseconds, or as soon as `signal` is aborted or `until` resolves. */
export function pause(ms: number, signal: AbortSignal | undefined, until?: Promise<unknown>): Promise<void> {
  return new Promise((resolve) => {
    const end = (): void => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const timer = setTimeout(end, ms);
    signal?.addEventListener("abort", end);
    if (signal?.aborted === true) end();
    void until?.then(end);
  });
}

/** Lets one task sleep until a time, or until something that it waits for may have changed. */
export class Alarm {
  #wake: (() => void) | undefined;
  #timer: ReturnType<typeof setTimeout> | undefined;

  /** Resolves at `atMs`, a value of `performance.now()`, or earlier. The caller must check why it was woken. */
  sleepUntil(atMs: number): Promise<void> {
    if (atMs !== Number.POSITIVE_INFINITY)
      this.#timer = setTimeout(
        this.ring,
        Math.min(Math.max(0, Math.ceil(atMs - performance.now())), TIMER_MS_MAX),
      );
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }

  readonly ring = (): void => {
    clearTimeout(this.#timer);
    this.#wake?.();
    this.#wake = undefined;
  };
}
