/** Spaces a bridge's outgoing messages, and measures how many the other broker takes in a second. */
import { limits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";

/** Timers come late. So much of the delay may be made up for at once. */
const CATCH_UP_MS = 10;

/** The pause before the next try, after so many earlier pauses. */
export function pauseMs(earlier: number): number {
  return Math.min(limits.bridgePauseFirstMs * 2 ** earlier, limits.bridgePauseMsMax);
}

export class Pace {
  /** The most messages that were taken within one second. */
  peak = 0;
  readonly #clock: Clock;
  readonly #rate: () => number;
  #nextMs = Number.NEGATIVE_INFINITY;
  #second = { beganMs: Number.NEGATIVE_INFINITY, taken: 0 };

  /** `rate` gives messages a second, or 0 for no limit. */
  constructor(clock: Clock, rate: () => number) {
    this.#clock = clock;
    this.#rate = rate;
  }

  /** How long the next message has to wait. After a 0 it counts as sent. */
  waitMs(): number {
    const rate = this.#rate();
    if (rate === 0) return 0;
    const nowMs = this.#clock.monotonicMs();
    if (nowMs < this.#nextMs) return Math.ceil(this.#nextMs - nowMs);
    this.#nextMs = (nowMs - this.#nextMs > CATCH_UP_MS ? nowMs : this.#nextMs) + 1_000 / rate;
    return 0;
  }

  taken(): void {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs - this.#second.beganMs >= 1_000) this.#second = { beganMs: nowMs, taken: 0 };
    this.#second.taken += 1;
    this.peak = Math.max(this.peak, this.#second.taken);
  }
}
