/**
 * Limits the total number of topic filters in the SUBSCRIBE and UNSUBSCRIBE packets that the server is
 * handling. Further packets wait without being decoded. Limiting packet bytes would not be enough, because a
 * three-byte filter takes a few hundred bytes of memory once decoded.
 */
import { limits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";

export class PendingFilters {
  readonly #clock: Clock;
  /** The callbacks of the packets that are waiting to be decoded, in order of arrival. */
  readonly #waiting = new Set<() => void>();
  #count = 0;
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get hasCapacity(): boolean {
    return this.#count < limits.pendingFiltersMax && this.#waiting.size === 0;
  }

  add(filters: number): void {
    this.#count += filters;
  }

  remove(filters: number): void {
    this.#count -= filters;
    this.#schedule();
  }

  /** Calls `handle` in a later event loop turn, once the number of pending filters is below the limit. */
  wait(handle: () => void): Cancel {
    this.#waiting.add(handle);
    this.#schedule();
    return () => void this.#waiting.delete(handle);
  }

  #schedule(): void {
    if (this.#isScheduled || this.#waiting.size === 0) return;
    this.#isScheduled = true;
    const { scheduler } = this.#clock;
    scheduler.later(() => {
      this.#isScheduled = false;
      for (const handle of this.#waiting) {
        if (this.#count >= limits.pendingFiltersMax) return;
        this.#waiting.delete(handle);
        handle();
        if (scheduler.isDue()) return this.#schedule();
      }
    }, "filters");
  }
}
