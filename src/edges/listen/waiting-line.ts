/**
 * Connections that wait for a turn, in the order of their arrival, except that those which have waited long go last. A client gives up after a
 * while and dials again. In a long line the first in order is always about to give up, so its turn would be wasted, and so would every other.
 */
import type { Cancel, Clock } from "../../runtime/clock.js";

type Turn = () => void;

export class WaitingLine {
  readonly #clock: Clock;
  readonly #freshMs: number;
  /** With the time of arrival. */
  readonly #fresh = new Map<Turn, number>();
  readonly #stale = new Set<Turn>();

  /** With an infinite `freshMs` the order is strict. */
  constructor(clock: Clock, freshMs: number) {
    this.#clock = clock;
    this.#freshMs = freshMs;
  }

  get size(): number {
    return this.#fresh.size + this.#stale.size;
  }

  add(turn: Turn): Cancel {
    this.#fresh.set(turn, this.#clock.monotonicMs());
    return () => this.#fresh.delete(turn) || this.#stale.delete(turn);
  }

  take(): Turn | undefined {
    const staleBeforeMs = this.#clock.monotonicMs() - this.#freshMs;
    for (const [turn, arrivedMs] of this.#fresh) {
      this.#fresh.delete(turn);
      if (arrivedMs >= staleBeforeMs) return turn;
      this.#stale.add(turn);
    }
    const [turn] = this.#stale;
    if (turn !== undefined) this.#stale.delete(turn);
    return turn;
  }

  clear(): void {
    this.#fresh.clear();
    this.#stale.clear();
  }
}
