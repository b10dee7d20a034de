/**
 * Tells whether a message that a bridge receives is new, or was queued at the remote broker while the bridge
 * was offline. A queued message must not be mistaken for the reply to a request that was sent later.
 *
 * MQTT does not mark the end of the queue. So the bridge sends a ping, whose response arrives after
 * everything that the broker has sent so far.
 */
import type { Clock } from "../../../base/runtime/clock.ts";
import type { BridgeLink } from "./link.ts";
import { QUEUED_AT_ONCE } from "./replay.ts";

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
   * Returns whether the message just received may be an old one, which the remote broker queued while the
   * bridge was offline. Call this for every incoming message. `wasQueued` means that it certainly is, because
   * it arrived before the SUBACK.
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
   * Pings the remote broker to find the end of the messages that it queued while the bridge was offline. The
   * response normally arrives after the last of them. But if many messages were unacknowledged, the broker
   * may be waiting for PUBACKs before it sends the rest, so the ping is repeated.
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
