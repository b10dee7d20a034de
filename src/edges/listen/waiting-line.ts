/**
 * Connections that wait for a turn, in the order of their arrival, except that those which have waited long go last. A client gives up after a
 * while and dials again. In a long line the first in order is always about to give up, so its turn would be wasted, and so would every other.
 */
import type { Cancel, Clock } from "../../runtime/clock.js";

type Turn = () => void;

/** A connection that has waited longer goes after the newer ones. Clients allow 10 to 30 s. */
const FRESH_MS = 3_000;

export class WaitingLine {
  readonly #clock: Clock;
  /** With the time of arrival. */
  readonly #fresh = new Map<Turn, number>();
  readonly #stale = new Set<Turn>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#fresh.size + this.#stale.size;
  }

  add(turn: Turn): Cancel {
    this.#fresh.set(turn, this.#clock.monotonicMs());
    return () => this.#fresh.delete(turn) || this.#stale.delete(turn);
  }

  take(): Turn | undefined {
    const staleBeforeMs = this.#clock.monotonicMs() - FRESH_MS;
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
