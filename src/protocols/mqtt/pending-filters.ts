/**
 * Bounds the decoded filters of all SUBSCRIBEs and UNSUBSCRIBEs that wait for an answer. A filter of three bytes takes some hundred
 * in the heap until then, so the limit on the bytes that wait for commit does not bound them. Further packets wait undecoded.
 */
import { limits } from "../../base/limits/limits.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";

export class PendingFilters {
  readonly #clock: Clock;
  /** In order of arrival. */
  readonly #waiting = new Set<() => void>();
  #count = 0;
  #isScheduled = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get hasRoom(): boolean {
    return this.#count < limits.pendingFiltersMax && this.#waiting.size === 0;
  }

  add(filters: number): void {
    this.#count += filters;
  }

  remove(filters: number): void {
    this.#count -= filters;
    this.#schedule();
  }

  /** Calls `handle` in a later turn of the event loop, when there is room. */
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
