/**
 * Disconnects a client that was silent for one and a half times its keep-alive (MQTT-3.1.2-24). One timer a connection, set
 * again only when it fires: a packet costs no more than noting the time.
 */
import type { Cancel, Clock } from "../../base/runtime/clock.js";

/** How much longer than its own keep-alive a client may be silent. */
const GRACE = 1.5;

export interface Watched {
  /** True while the server does not read the connection; that time does not count as silence. */
  isPaused(): boolean;
  onSilent(): void;
}

export class KeepAlive {
  readonly #clock: Clock;
  readonly #client: Watched;
  readonly #allowedMs: number;
  /** A field that has never held anything but a number is changed in place. Otherwise each packet leaves garbage in V8's old generation. */
  #heardMs = 0;
  #cancel: Cancel | null = null;

  /** `keepAliveSeconds` must be above 0. */
  constructor(clock: Clock, keepAliveSeconds: number, client: Watched) {
    this.#clock = clock;
    this.#client = client;
    this.#allowedMs = keepAliveSeconds * 1000 * GRACE;
    this.#heardMs = clock.monotonicMs();
    this.#arm(this.#allowedMs);
  }

  /** A packet came, or the server reads again. */
  heard(): void {
    this.#heardMs = this.#clock.monotonicMs();
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = null;
  }

  #arm(delayMs: number): void {
    this.#cancel = this.#clock.after(delayMs, () => this.#check());
  }

  #check(): void {
    if (this.#client.isPaused()) this.heard();
    const restMs = this.#heardMs + this.#allowedMs - this.#clock.monotonicMs();
    if (restMs > 0) this.#arm(Math.ceil(restMs));
    else this.#client.onSilent();
  }
}
