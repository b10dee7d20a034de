/**
 * Tells what has waited at the other broker from what is published there now. Only the second can answer a request that goes out on
 * this connection. MQTT does not mark the end of a backlog, but the answer to a ping comes behind what the broker has sent so far.
 */
import type { Clock } from "../../../base/runtime/clock.js";
import type { BridgeLink } from "./link.js";
import { QUEUED_AT_ONCE } from "./replay.js";

/** A busy link never looks idle, and some brokers leave a ping unanswered. */
const PINGING_MS_MAX = 10_000;

export class Backlog {
  readonly #link: Pick<BridgeLink, "ping">;
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #unacknowledged: () => number;
  #endsMs = Number.POSITIVE_INFINITY;
  #queued = 0;
  #sincePing = 0;

  constructor(
    link: Pick<BridgeLink, "ping">,
    clock: Pick<Clock, "monotonicMs">,
    unacknowledged: () => number,
  ) {
    this.#link = link;
    this.#clock = clock;
    this.#unacknowledged = unacknowledged;
  }

  /** Takes every message that comes in. */
  includes(wasQueued: boolean): boolean {
    if (this.#endsMs === 0) return false;
    if (wasQueued) this.#queued += 1;
    this.#sincePing += 1;
    return this.#clock.monotonicMs() < this.#endsMs;
  }

  /** To be called before the first message goes out. */
  subscribed(): void {
    this.#endsMs = this.#link.ping === undefined ? 0 : this.#clock.monotonicMs() + PINGING_MS_MAX;
    this.#ping();
  }

  /** A broker holds the rest of a long queue back while its window is full. */
  #ping(): void {
    this.#sincePing = this.#unacknowledged();
    this.#link.ping?.(() => {
      const mayHaveMore = Math.min(this.#queued, this.#sincePing) >= QUEUED_AT_ONCE;
      if (mayHaveMore && this.#clock.monotonicMs() < this.#endsMs) this.#ping();
      else this.#endsMs = 0;
    });
  }
}
