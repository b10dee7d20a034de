/**
 * How many bytes may wait in a client's stream because the system does not take them. At QoS 0 there is no acknowledgement to tell how quick the client
 * is, only how long its stream takes to drain. An answer waits for all that is in it; a quick client is spared many small writes.
 */
import { limits } from "../../../limits.js";
import type { Clock } from "../../../runtime/clock.js";

export class StreamWindow {
  readonly #clock: Clock;
  readonly #isEncrypted: boolean;
  #peakBytes = 0;
  #bytesMax = limits.backlogBytesStart;
  /** When it last began to fill; `null` while it is empty. */
  #filledAtMs: number | null = null;

  constructor(clock: Clock, isEncrypted = false) {
    this.#isEncrypted = isEncrypted;
    this.#clock = clock;
  }

  /** In the stream before the next write, and in one write. */
  get bytesMax(): number {
    return this.#bytesMax;
  }

  /** To be called after a write, and when the stream may have drained. */
  look(backlogBytes: number): void {
    if (backlogBytes > 0) {
      this.#peakBytes = Math.max(this.#peakBytes, backlogBytes);
      this.#filledAtMs ??= this.#clock.monotonicMs();
    } else if (this.#filledAtMs !== null) {
      const isQuick = this.#clock.monotonicMs() - this.#filledAtMs <= limits.lineWaitMs / 2;
      this.#filledAtMs = null;
      this.#bytesMax = isQuick ? this.#grown() : limits.backlogBytesStart;
      this.#peakBytes = 0;
    }
  }

  /** Over TLS every write waits until the end of the turn, also one that the system took at once: a quick drain proves only its own size. */
  #grown(): number {
    const proved = this.#isEncrypted
      ? Math.max(this.#bytesMax, 2 * this.#peakBytes)
      : Number.POSITIVE_INFINITY;
    return Math.min(proved, limits.subscriberBufferBytesMax);
  }
}
