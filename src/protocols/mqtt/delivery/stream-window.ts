/**
 * Limits the bytes queued in a client's socket, according to how fast the socket drains. This works even at
 * QoS 0, which has no acknowledgements to time. A slow client gets a small queue, so that responses such as
 * PINGRESP do not wait long. A fast client gets a large one, which needs fewer writes.
 */
import { limits } from "../../../base/limits/limits.ts";
import type { Clock } from "../../../base/runtime/clock.ts";

export class StreamWindow {
  readonly #clock: Clock;
  readonly #isEncrypted: boolean;
  #peakBytes = 0;
  #bytesMax = limits.backlogBytesStart;
  /** The time at which the stream's write queue last became non-empty, or `null` while it is empty. */
  #filledAtMs: number | null = null;

  constructor(clock: Clock, isEncrypted = false) {
    this.#isEncrypted = isEncrypted;
    this.#clock = clock;
  }

  /**
   * The current limit on the bytes buffered in the client's socket. No new write starts once it is reached.
   */
  get bytesMax(): number {
    return this.#bytesMax;
  }

  /**
   * Samples the size of the write queue and adjusts its limit. Must be called after each write, and whenever
   * the stream may have drained.
   */
  sample(backlogBytes: number): void {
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

  /**
   * Returns the raised limit on the socket's buffered bytes, after the buffer drained quickly. Without TLS, a
   * quick drain proves a fast client, so the limit goes to its maximum. With TLS, even a tiny write is
   * buffered briefly, so a quick drain proves little. The limit then rises only to twice the amount that
   * drained.
   */
  #grown(): number {
    const proved = this.#isEncrypted
      ? Math.max(this.#bytesMax, 2 * this.#peakBytes)
      : Number.POSITIVE_INFINITY;
    return Math.min(proved, limits.subscriberBufferBytesMax);
  }
}
