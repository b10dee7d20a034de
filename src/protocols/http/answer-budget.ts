/**
 * Limits the memory of large responses that are being built or are still unread, over all connections. Without room a
 * request waits, and a response that has been unread for long is dropped.
 */
import type { ServerResponse } from "node:http";
import { JangadaError } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";

/** Smaller responses are bounded by the connection limit alone. */
const SMALL_ANSWER_BYTES = 64 * 1024;
/**
 * How long a response may stay unread before it can be dropped, and how long a request waits for room. With equal times
 * the freed room goes to later requests, not to the burst that the unread response came with.
 */
const PATIENCE_MS = 10_000;

interface Standing {
  readonly bytes: number;
  readonly sinceMs: number;
}

interface Waiting {
  readonly bytes: number;
  readonly enter: () => void;
}

function noRoom(): JangadaError {
  return new JangadaError(
    "overloaded",
    "too many large answers have not been read yet: ask for less, or try again later",
  );
}

export class AnswerBudget {
  readonly #clock: Clock;
  readonly #bytesMax: number;
  /** In order of arrival, like `#waiting`. */
  readonly #standing = new Map<ServerResponse, Standing>();
  readonly #waiting = new Set<Waiting>();
  #bytes = 0;
  /** Cancels the timer for the oldest response, which runs while requests wait. */
  #cancelLook: Cancel = () => undefined;

  constructor(clock: Clock, bytesMax: number = limits.httpAnswerBytesMax) {
    this.#clock = clock;
    this.#bytesMax = bytesMax;
  }

  /** Unread bytes plus the reservations of responses that are being built. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Reserves `bytes` while `make` runs, even if the client leaves; `count` then accounts for the real size. Rejects
   * with `overloaded` if there is no room in time.
   */
  async make<T>(response: ServerResponse, bytes: number, make: () => Promise<T>): Promise<T> {
    if (bytes <= SMALL_ANSWER_BYTES) return make();
    if (this.#waiting.size > 0 || !this.#take(bytes)) await this.#turn(response, bytes);
    try {
      return await make();
    } finally {
      this.#free(bytes);
    }
  }

  /** Counts a response until it closes. Throws `overloaded` without room; a single response always fits. */
  count(response: ServerResponse, bytes: number): void {
    // A destroyed response emits no further `close`.
    if (bytes <= SMALL_ANSWER_BYTES || response.destroyed) return;
    if (!this.#take(bytes)) throw noRoom();
    this.#standing.set(response, { bytes, sinceMs: this.#clock.monotonicMs() });
    response.once("close", () => this.#forget(response));
  }

  /** Resolves once the bytes are reserved. */
  #turn(response: ServerResponse, bytes: number): Promise<void> {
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
        reject(noRoom());
        this.#admit();
      };
      const waiting: Waiting = { bytes, enter };
      const cancel = this.#clock.after(PATIENCE_MS, giveUp);
      response.once("close", giveUp);
      this.#waiting.add(waiting);
      this.#lookAgain();
    });
  }

  #admit(): void {
    for (const { bytes, enter } of this.#waiting) {
      if (!this.#take(bytes)) break;
      enter();
    }
    this.#lookAgain();
  }

  /** Retries the waiting requests as soon as the oldest response may be dropped. */
  #lookAgain(): void {
    this.#cancelLook();
    const [oldest] = this.#standing.values();
    if (this.#waiting.size === 0 || oldest === undefined) return;
    const stoodMs = this.#clock.monotonicMs() - oldest.sinceMs;
    // The age must exceed the patience, hence the extra millisecond.
    this.#cancelLook = this.#clock.after(PATIENCE_MS + 1 - stoodMs, () => this.#admit());
  }

  /** Reserves the bytes if they fit, dropping long-unread responses as needed. */
  #take(bytes: number): boolean {
    while (this.#bytes > 0 && this.#bytes + bytes > this.#bytesMax) {
      const [oldest] = this.#standing;
      if (oldest === undefined) return false;
      const [response, { sinceMs }] = oldest;
      if (this.#clock.monotonicMs() - sinceMs <= PATIENCE_MS) return false;
      response.socket?.destroy();
      this.#forget(response);
    }
    this.#bytes += bytes;
    return true;
  }

  #forget(response: ServerResponse): void {
    const standing = this.#standing.get(response);
    if (standing === undefined) return;
    this.#standing.delete(response);
    this.#free(standing.bytes);
  }

  #free(bytes: number): void {
    this.#bytes -= bytes;
    // Deferred, so that the response just built is counted before others are admitted.
    if (this.#waiting.size > 0) this.#clock.soon(() => this.#admit());
  }
}
