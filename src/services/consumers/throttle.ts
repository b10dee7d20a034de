/** A rate limiter that evenly spaces the messages sent by a webhook or a bridge. */
import type { Cancel, Clock } from "../../base/runtime/clock.ts";

export class Throttle {
  readonly #clock: Clock;
  readonly #burstMs: number;
  readonly #wake: () => void;
  /** The monotonic time from which the next send is allowed. */
  #nextMs = Number.NEGATIVE_INFINITY;
  #cancelWait: Cancel | null = null;

  /**
   * `wake` is called when a sender that had to wait may send again. Timers fire late, so the sender may catch
   * up with a burst, as long as it is at most `burstMs` behind.
   */
  constructor(clock: Clock, burstMs: number, wake: () => void) {
    this.#clock = clock;
    this.#burstMs = burstMs;
    this.#wake = wake;
  }

  get isWaiting(): boolean {
    return this.#cancelWait !== null;
  }

  /**
   * Returns true, and counts one message as sent, if the rate limit allows sending now. Otherwise returns
   * false, and calls the constructor's `wake` callback once it does.
   *
   * `rate` is in messages per second, or 0 for no limit. `gapMsMin` sets a minimum interval between messages,
   * whatever the rate.
   */
  take(rate: number, gapMsMin = 0): boolean {
    const gapMs = Math.max(gapMsMin, rate === 0 ? 0 : 1_000 / rate);
    if (gapMs === 0) return true;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#nextMs) {
      this.#nextMs = (nowMs - this.#nextMs > this.#burstMs ? nowMs : this.#nextMs) + gapMs;
      return true;
    }
    this.#cancelWait ??= this.#clock.after(Math.ceil(this.#nextMs - nowMs), () => {
      this.#cancelWait = null;
      this.#wake();
    });
    return false;
  }

  reset(): void {
    this.#cancelWait?.();
    this.#cancelWait = null;
    this.#nextMs = Number.NEGATIVE_INFINITY;
  }
}
