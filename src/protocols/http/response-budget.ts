/**
 * Limits the total memory of large responses that are being built or that clients have not yet read. At the
 * limit, new requests wait, and responses that have been unread for too long are dropped.
 */

import type { ServerResponse } from "node:http";
import { JangadaError } from "../../base/errors.js";
import type { BufferPool } from "../../base/limits/buffer-pool.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";

/**
 * Responses up to this size do not count against the memory limit for responses. Their total is bounded
 * anyway, because the number of connections is limited.
 */
const SMALL_RESPONSE_BYTES = 64 * 1024;
/**
 * Two timeouts that apply when the memory for HTTP responses is full:
 * - A new request fails if it has waited this long for memory.
 * - A response may be dropped to free memory if its client has left it unread for this long.
 *
 * They are equal on purpose. If a client sends many requests and reads nothing, its waiting requests fail by
 * the time its responses are dropped, so they cannot fill the memory again.
 */
const TIMEOUT_MS = 10_000;

interface UnreadResponse {
  readonly bytes: number;
  readonly sinceMs: number;
}

interface Waiting {
  readonly bytes: number;
  readonly enter: () => void;
}

function budgetExceeded(): JangadaError {
  return new JangadaError(
    "overloaded",
    "too many large responses have not been read yet: ask for less, or try again later",
  );
}

export class ResponseBudget {
  readonly #clock: Clock;
  readonly #pool: BufferPool;
  readonly #limitBytes: () => number;
  /** The responses that clients have not finished reading, oldest first. */
  readonly #unread = new Map<ServerResponse, UnreadResponse>();
  readonly #waiting = new Set<Waiting>();
  #bytes = 0;
  /**
   * Cancels the timer that wakes the requests waiting for response memory. The timer is set for when the
   * oldest unread response times out, because dropping that response frees memory for them.
   */
  #cancelRetry: Cancel = () => undefined;

  constructor(clock: Clock, pool: BufferPool) {
    this.#clock = clock;
    this.#pool = pool;
    this.#limitBytes = pool.join(() => this.#bytes);
  }

  /** The total size of unread responses, plus the bytes reserved for responses that are being built. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Calls `make` to build a response, and keeps its estimated size, `bytes`, reserved until `make` finishes.
   * A client's disconnect does not release it earlier. Afterwards, call `count` with the actual size. Rejects
   * with `overloaded` if the memory does not become available in time.
   */
  async make<T>(response: ServerResponse, bytes: number, make: () => Promise<T>): Promise<T> {
    if (bytes <= SMALL_RESPONSE_BYTES) return make();
    const refusal = this.#pool.refusalOf(bytes, this.#bytes);
    if (refusal !== null) throw refusal;
    if (this.#waiting.size > 0 || !this.#take(bytes)) await this.#waitForCapacity(response, bytes);
    try {
      return await make();
    } finally {
      this.#free(bytes);
    }
  }

  /**
   * Counts `bytes` against the memory limit for responses, until `response` closes. Throws `overloaded` if
   * that exceeds the limit. A response larger than the whole limit is allowed if no other is being counted.
   */
  count(response: ServerResponse, bytes: number): void {
    // Skip a destroyed response too, because it would never emit the `close` event that releases its bytes.
    if (bytes <= SMALL_RESPONSE_BYTES || response.destroyed) return;
    if (!this.#take(bytes)) throw budgetExceeded();
    this.#unread.set(response, { bytes, sinceMs: this.#clock.monotonicMs() });
    response.once("close", () => this.#forget(response));
  }

  /**
   * Queues a request until `bytes` can be reserved for it. Rejects with `overloaded` on timeout, or if the
   * client disconnects.
   */
  #waitForCapacity(response: ServerResponse, bytes: number): Promise<void> {
    return new Promise((resolve, reject) => {
      const leave = (): void => {
        this.#waiting.delete(waiting);
        cancel();
        response.off("close", giveUp);
      };
      const enter = (): void => {
        leave();
        resolve();
      };
      const giveUp = (): void => {
        leave();
        reject(budgetExceeded());
        this.#admit();
      };
      const waiting: Waiting = { bytes, enter };
      const cancel = this.#clock.after(TIMEOUT_MS, giveUp);
      response.once("close", giveUp);
      this.#waiting.add(waiting);
      this.#scheduleRetry();
    });
  }

  #admit(): void {
    for (const { bytes, enter } of this.#waiting) {
      if (!this.#take(bytes)) break;
      enter();
    }
    this.#scheduleRetry();
  }

  /**
   * Sets a timer to retry the waiting requests when the oldest unread response is old enough to be dropped.
   */
  #scheduleRetry(): void {
    this.#cancelRetry();
    const [oldest] = this.#unread.values();
    if (this.#waiting.size === 0 || oldest === undefined) return;
    const ageMs = this.#clock.monotonicMs() - oldest.sinceMs;
    // Add a millisecond, because a response is dropped only when its age is strictly greater than the
    // timeout.
    this.#cancelRetry = this.#clock.after(TIMEOUT_MS + 1 - ageMs, () => this.#admit());
  }

  /**
   * Reserves `bytes` of memory for a response, and returns false if that would exceed the limit. To make
   * space, it first disconnects clients that have left a response unread for longer than `TIMEOUT_MS`.
   */
  #take(bytes: number): boolean {
    while (this.#bytes > 0 && this.#bytes + bytes > this.#limitBytes()) {
      const [oldest] = this.#unread;
      if (oldest === undefined) return false;
      const [response, { sinceMs }] = oldest;
      if (this.#clock.monotonicMs() - sinceMs <= TIMEOUT_MS) return false;
      response.socket?.destroy();
      this.#forget(response);
    }
    this.#bytes += bytes;
    return true;
  }

  #forget(response: ServerResponse): void {
    const unread = this.#unread.get(response);
    if (unread === undefined) return;
    this.#unread.delete(response);
    this.#free(unread.bytes);
  }

  #free(bytes: number): void {
    this.#bytes -= bytes;
    // Wake the requests that wait for memory, but not synchronously. Once a response is built, its estimated
    // size is freed here, and its actual size is reserved right afterwards. The waiting requests must not
    // take the memory in between.
    if (this.#waiting.size > 0) this.#clock.soon(() => this.#admit());
  }
}
