/**
 * Adapts the interval between a webhook's requests to the endpoint's rate limit. A 429 response doubles the
 * interval, and each success shortens it by a tenth.
 */
import type { Clock } from "../../base/runtime/clock.ts";

const FIRST_INTERVAL_MS = 250;
const INTERVAL_MS_MAX = 15_000;
const SUCCESS_FACTOR = 0.9;
/**
 * The time in which the delay between a webhook's requests halves by itself. The delay decays because some
 * 429 responses, such as those for a daily quota, are unrelated to the request rate.
 */
const HALF_LIFE_MS = 60_000;

export class Slowdown {
  readonly #clock: Clock;
  #intervalMs = 0;
  #limitedAtMs = 0;
  #hasSucceeded = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The minimum time between two requests, or 0 at full speed. */
  get intervalMs(): number {
    if (this.#intervalMs < 1) return 0;
    return this.#intervalMs / 2 ** ((this.#clock.monotonicMs() - this.#limitedAtMs) / HALF_LIFE_MS);
  }

  /**
   * Records a 429 response. Consecutive ones double the interval only once, because the backoff already
   * spaces them, and an exhausted daily quota says nothing about the allowed rate.
   */
  limited(): void {
    const intervalMs = this.#hasSucceeded ? 2 * this.intervalMs : this.intervalMs;
    this.#intervalMs = Math.min(Math.max(intervalMs, FIRST_INTERVAL_MS), INTERVAL_MS_MAX);
    this.#limitedAtMs = this.#clock.monotonicMs();
    this.#hasSucceeded = false;
  }

  succeeded(): void {
    this.#intervalMs *= SUCCESS_FACTOR;
    this.#hasSucceeded = true;
  }

  reset(): void {
    this.#intervalMs = 0;
  }
}
