/**
 * Lets a crowd of new connections in at a steady pace while messages flow, so that connected clients keep their latency. A client costs far more
 * than its first packet: a session, a backlog, acknowledgements, and memory that the garbage collector has to move. Without messages there is
 * no latency to keep, and connections enter as fast as they come.
 */
import { limits } from "../../limits.js";
import type { Cancel, Clock } from "../../runtime/clock.js";

/** Messages count as flowing for this long after the last one. */
const FLOWING_MS = 1_000;
/** A connection may enter this much before its turn, so that a few at once do not wait. */
const AHEAD_MS = 10;

export class Admission {
  readonly #clock: Clock;
  readonly #head: () => number;
  readonly #spacingMs: number;
  readonly #waiting: (() => void)[] = [];
  #cancelStep: Cancel | null = null;
  #nextAtMs = 0;
  #seenHead = 0;
  #flowsUntilMs = 0;

  /** `head` gives the position of the newest message. */
  constructor(clock: Clock, head: () => number, perSecond: number = limits.admissionsPerSecond) {
    this.#clock = clock;
    this.#head = head;
    this.#spacingMs = 1_000 / perSecond;
  }

  /** Calls `enter` in the connection's turn, which may be before this returns. */
  add(enter: () => void): void {
    this.#waiting.push(enter);
    if (this.#cancelStep === null) this.#step();
  }

  /** A connection that ends soon gives its turn back. Clients that connect, publish and leave are no crowd, however many they are. */
  left(livedMs: number): void {
    if (livedMs > limits.briefConnectionMs) return;
    this.#nextAtMs -= this.#spacingMs;
    if (this.#cancelStep === null) return;
    this.#cancelStep();
    this.#step();
  }

  /** Forgets the waiting connections. */
  stop(): void {
    this.#waiting.length = 0;
  }

  /** Lets one connection in, if its turn has come. */
  readonly #step = (): void => {
    const clock = this.#clock;
    const nowMs = clock.monotonicMs();
    const enter = this.#nextAtMs - AHEAD_MS <= nowMs ? this.#waiting.shift() : undefined;
    if (enter !== undefined && this.#isFlowing(nowMs))
      this.#nextAtMs = Math.max(this.#nextAtMs, nowMs) + this.#spacingMs;
    const waitMs = Math.ceil(this.#nextAtMs - AHEAD_MS - nowMs);
    if (this.#waiting.length === 0) this.#cancelStep = null;
    else this.#cancelStep = waitMs > 0 ? clock.after(waitMs, this.#step) : clock.soon(this.#step);
    enter?.();
  };

  #isFlowing(nowMs: number): boolean {
    const head = this.#head();
    if (head !== this.#seenHead) this.#flowsUntilMs = nowMs + FLOWING_MS;
    this.#seenHead = head;
    return nowMs < this.#flowsUntilMs;
  }
}
