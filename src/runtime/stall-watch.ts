/** Notices that the process stood still. Requests wait unread in their sockets meanwhile, and look new when it goes on. */
import type { Cancel, Clock } from "./clock.js";

const PERIOD_MS = 1_000;
/** A timer that is less late than this shows only a busy process. */
const LATE_MS_MIN = 1_000;

export class StallWatch {
  readonly #clock: Clock;
  /** When the timer is due. */
  #dueMs = Number.POSITIVE_INFINITY;
  /** Since when the process had stood still at the timer's last run; `null` if it had not. One period later the sockets have been read. */
  #stalledMs: number | null = null;
  #cancel: Cancel | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  start(): void {
    this.#run();
    this.#cancel = this.#clock.every(PERIOD_MS, () => this.#run());
  }

  stop(): void {
    this.#cancel?.();
    this.#dueMs = Number.POSITIVE_INFINITY;
  }

  /** For how long a request that is read now may have waited, less up to a period; 0 unless a stall has just ended. */
  unreadMs(): number {
    const nowMs = this.#clock.monotonicMs();
    return nowMs - (this.#stalledMs ?? this.#lateSince(nowMs) ?? nowMs);
  }

  #run(): void {
    const nowMs = this.#clock.monotonicMs();
    this.#stalledMs = this.#lateSince(nowMs);
    this.#dueMs = nowMs + PERIOD_MS;
  }

  #lateSince(nowMs: number): number | null {
    return nowMs - this.#dueMs > LATE_MS_MIN ? this.#dueMs : null;
  }
}
