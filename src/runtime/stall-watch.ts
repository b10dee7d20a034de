/** Notices that the process stood still. Requests wait unread in their sockets meanwhile, and look new when it goes on. */
import type { Cancel, Clock } from "./clock.js";

const PERIOD_MS = 1_000;
/** A timer that is less late than this shows only a busy process. */
const LATE_MS_MIN = 250;

export class StallWatch {
  readonly #clock: Clock;
  /** When the timer last ran; `null` while it is not set. */
  #ranMs: number | null = null;
  /** When it ran before that. The sockets have been read one period after a stall. */
  #ranBeforeMs = 0;
  #cancel: Cancel | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  start(): void {
    const run = (): void => {
      const nowMs = this.#clock.monotonicMs();
      this.#ranBeforeMs = this.#ranMs ?? nowMs;
      this.#ranMs = nowMs;
    };
    run();
    this.#cancel = this.#clock.every(PERIOD_MS, run);
  }

  stop(): void {
    this.#cancel?.();
    this.#ranMs = null;
  }

  /** For how long a request that is read now may have waited; 0 unless a stall has just ended. */
  unreadMs(): number {
    if (this.#ranMs === null) return 0;
    const nowMs = this.#clock.monotonicMs();
    if (this.#ranMs - this.#ranBeforeMs > PERIOD_MS + LATE_MS_MIN) return nowMs - this.#ranBeforeMs;
    return nowMs - this.#ranMs > PERIOD_MS + LATE_MS_MIN ? nowMs - this.#ranMs : 0;
  }
}
