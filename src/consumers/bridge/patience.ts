/** Where no other message tells an outage from a bad message, time decides. It outlasts a bridge's connections. */
import { limits } from "../../limits/limits.js";
import type { Clock } from "../../runtime/clock.js";
import type { Consumer } from "../../state-machine/consumers/consumer-view.js";

export class Patience {
  readonly #clock: Clock;
  /** The first failure of a message since the other broker last took one. */
  #sinceMs: number | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The other broker has taken a message, or cannot be reached: neither counts against a message. */
  renew(): void {
    this.#sinceMs = null;
  }

  /** Takes a failure, and returns whether its message is to be given up. The time then begins anew. */
  endsWith({ settings }: Consumer): boolean {
    const { giveUpMs = limits.giveUpMs } = settings;
    const nowMs = this.#clock.monotonicMs();
    this.#sinceMs ??= nowMs;
    if (nowMs - this.#sinceMs < giveUpMs) return false;
    this.#sinceMs = nowMs;
    return true;
  }
}
