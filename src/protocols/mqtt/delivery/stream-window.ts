/**
 * Limits the bytes queued in a client's stream. QoS 0 has no acknowledgements, so the time to drain measures the client's speed. A slow client
 * gets a small queue, because replies wait behind it; a fast client gets a large one, and so fewer writes.
 */
import { limits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";

export class StreamWindow {
  readonly #clock: Clock;
  readonly #isEncrypted: boolean;
  #peakBytes = 0;
  #bytesMax = limits.backlogBytesStart;
  /** When the stream last began to fill; `null` while it is empty. */
  #filledAtMs: number | null = null;

  constructor(clock: Clock, isEncrypted = false) {
    this.#isEncrypted = isEncrypted;
    this.#clock = clock;
  }

  /** The limit for the queue before a write. */
  get bytesMax(): number {
    return this.#bytesMax;
  }

  /** The most bytes of the next write. The queue stays within twice its limit, and an empty one takes a large batch in one call. */
  roomAbove(backlogBytes: number): number {
    return 2 * this.#bytesMax - backlogBytes;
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
