/**
 * Distinguishes messages that were queued at the remote broker (the backlog) from live messages. Only a live
 * message can be the reply to a request sent on this connection. MQTT does not mark the end of a backlog, so
 * a ping is used: its response arrives after everything that the broker has sent so far.
 */
import type { Clock } from "../../../base/runtime/clock.js";
import type { BridgeLink } from "./link.js";
import { QUEUED_AT_ONCE } from "./replay.js";

/**
 * How long a newly connected bridge keeps pinging the remote broker to find out whether all messages queued
 * there have arrived. A limit is needed because a busy connection never looks idle and some brokers do not
 * respond to a ping.
 */
const PINGING_MS_MAX = 10_000;

export class BacklogDetector {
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

  /**
   * Returns whether the message just received counts as queued at the remote broker while the bridge was
   * disconnected. `wasQueued` is true if it arrived before the SUBACK. Must be called for every incoming
   * message.
   */
  includes(wasQueued: boolean): boolean {
    if (this.#endsMs === 0) return false;
    if (wasQueued) this.#queued += 1;
    this.#sincePing += 1;
    return this.#clock.monotonicMs() < this.#endsMs;
  }

  /**
   * Starts pinging the remote broker to detect when it has delivered all messages that it had queued for the
   * bridge. Call this after subscribing and before sending the first message.
   */
  subscribed(): void {
    this.#endsMs = this.#link.ping === undefined ? 0 : this.#clock.monotonicMs() + PINGING_MS_MAX;
    this.#ping();
  }

  /**
   * Pings the remote broker, and takes its response to mean that all its queued messages have arrived. If
   * many messages were in flight, pings again instead, because a broker withholds the rest of a long queue
   * while its in-flight window is full.
   */
  #ping(): void {
    this.#sincePing = this.#unacknowledged();
    this.#link.ping?.(() => {
      const mayHaveMore = Math.min(this.#queued, this.#sincePing) >= QUEUED_AT_ONCE;
      if (mayHaveMore && this.#clock.monotonicMs() < this.#endsMs) this.#ping();
      else this.#endsMs = 0;
    });
  }
}
