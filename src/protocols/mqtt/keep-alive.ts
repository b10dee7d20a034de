/**
 * Disconnects a client that is silent for one and a half times its keep-alive interval (MQTT-3.1.2-24). Each
 * connection has one timer, which is rescheduled only when it fires, so a packet only has to update a
 * timestamp.
 */
import type { Cancel, Clock } from "../../base/runtime/clock.js";

/** The multiple of its keep-alive interval for which a client may be silent. */
const GRACE = 1.5;

export interface KeepAliveClient {
  /** Returns whether the server has paused reading from the client. Paused time does not count as silence. */
  isPaused(): boolean;
  onSilent(): void;
}

export class KeepAlive {
  readonly #clock: Clock;
  readonly #client: KeepAliveClient;
  readonly #allowedMs: number;
  /**
   * The monotonic time of the client's last activity. Keep the initializer: V8 can overwrite a field in place
   * only if it has always held a number. Otherwise every update would allocate.
   */
  #lastActivityMs = 0;
  #cancel: Cancel | null = null;

  /** Starts the keep-alive timer. `keepAliveSeconds` must be greater than 0. */
  constructor(clock: Clock, keepAliveSeconds: number, client: KeepAliveClient) {
    this.#clock = clock;
    this.#client = client;
    this.#allowedMs = keepAliveSeconds * 1000 * GRACE;
    this.#lastActivityMs = clock.monotonicMs();
    this.#arm(this.#allowedMs);
  }

  /** Restarts the keep-alive timeout. Called when a packet arrives or the server resumes reading. */
  recordActivity(): void {
    this.#lastActivityMs = this.#clock.monotonicMs();
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = null;
  }

  #arm(delayMs: number): void {
    this.#cancel = this.#clock.after(delayMs, () => this.#check());
  }

  #check(): void {
    if (this.#client.isPaused()) this.recordActivity();
    const restMs = this.#lastActivityMs + this.#allowedMs - this.#clock.monotonicMs();
    if (restMs > 0) this.#arm(Math.ceil(restMs));
    else this.#client.onSilent();
  }
}
