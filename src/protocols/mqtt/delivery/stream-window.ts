/**
 * Limits the bytes queued in a client's stream. QoS 0 has no acknowledgements, so the client's speed is
 * measured by how long the stream takes to drain. A slow client gets a small queue, because responses wait
 * behind it. A fast client gets a large queue, which needs fewer writes.
 */
import { limits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";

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
   * Returns the maximum size of the next write. The queue may grow to twice its limit, so that an empty queue
   * accepts a large batch in one call.
   */
  capacityAbove(backlogBytes: number): number {
    return 2 * this.#bytesMax - backlogBytes;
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
   * Returns a higher limit on the socket's buffered bytes, after the buffer drained quickly. With TLS, the
   * limit grows only to twice the amount that drained. Every TLS write looks buffered until the end of the
   * event loop turn, so a quick drain says little about larger writes.
   */
  #grown(): number {
    const proved = this.#isEncrypted
      ? Math.max(this.#bytesMax, 2 * this.#peakBytes)
      : Number.POSITIVE_INFINITY;
    return Math.min(proved, limits.subscriberBufferBytesMax);
  }
}
