/**
 * Disconnects a client that is silent for one and a half times its keep-alive interval (MQTT-3.1.2-24). All
 * connections share one timer. A client's next check is rescheduled only when it is due, so a packet only has
 * to update a timestamp.
 */

import { Heap } from "../../../common/heap.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";

/** The multiple of its keep-alive interval for which a client may be silent. */
const GRACE = 1.5;
/** The heap index of a keep-alive that has no check scheduled. */
const UNSCHEDULED = -1;

export interface KeepAliveClient {
  /** Returns whether the server has paused reading from the client. Paused time does not count as silence. */
  isPaused(): boolean;
  onSilent(): void;
}

export class KeepAlive {
  /** The monotonic time of the next check. It is managed by `KeepAliveTimer`, as is `place`. */
  dueMs = 0;
  place = UNSCHEDULED;
  readonly #timer: KeepAliveTimer;
  readonly #client: KeepAliveClient;
  readonly #allowedMs: number;
  /**
   * The monotonic time of the client's last activity. Keep the initializer: V8 can overwrite a field in place
   * only if it has always held a number. Otherwise every update would allocate.
   */
  #lastActivityMs = 0;

  /** Starts the keep-alive timeout. `keepAliveSeconds` must be greater than 0. */
  constructor(timer: KeepAliveTimer, keepAliveSeconds: number, client: KeepAliveClient) {
    this.#timer = timer;
    this.#client = client;
    this.#allowedMs = keepAliveSeconds * 1000 * GRACE;
    this.recordActivity();
    timer.add(this, this.#lastActivityMs + this.#allowedMs);
  }

  /** Restarts the keep-alive timeout. Called when a packet arrives or the server resumes reading. */
  recordActivity(): void {
    this.#lastActivityMs = this.#timer.clock.monotonicMs();
  }

  stop(): void {
    this.#timer.delete(this);
  }

  /** Tells the client if it has been silent for too long, and otherwise schedules the next check. */
  check(nowMs: number): void {
    if (this.#client.isPaused()) this.recordActivity();
    const deadlineMs = this.#lastActivityMs + this.#allowedMs;
    if (deadlineMs > nowMs) this.#timer.add(this, deadlineMs);
    else this.#client.onSilent();
  }
}

/** Runs the keep-alive checks of all clients of an MQTT server. A timer for each would take 370 bytes. */
export class KeepAliveTimer {
  readonly clock: Clock;
  readonly #scheduled = new Heap<KeepAlive>((one, other) => one.dueMs < other.dueMs);
  #cancel: Cancel | null = null;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  add(keepAlive: KeepAlive, dueMs: number): void {
    keepAlive.dueMs = Math.ceil(dueMs);
    this.#scheduled.add(keepAlive);
    if (this.#scheduled.first === keepAlive) this.#reschedule();
  }

  delete(keepAlive: KeepAlive): void {
    if (keepAlive.place === UNSCHEDULED) return;
    this.#scheduled.delete(keepAlive);
    keepAlive.place = UNSCHEDULED;
    // If other checks remain, the timer may now fire too early, which is harmless.
    if (this.#scheduled.size === 0) this.#reschedule();
  }

  #reschedule(): void {
    this.#cancel?.();
    this.#cancel = null;
    const { first } = this.#scheduled;
    if (first === undefined) return;
    const delayMs = Math.max(0, Math.ceil(first.dueMs - this.clock.monotonicMs()));
    this.#cancel = this.clock.after(delayMs, () => this.#checkDue());
  }

  #checkDue(): void {
    const nowMs = this.clock.monotonicMs();
    for (
      let due = this.#scheduled.first;
      due !== undefined && due.dueMs <= nowMs;
      due = this.#scheduled.first
    ) {
      this.delete(due);
      due.check(nowMs);
    }
    this.#reschedule();
  }
}
