/**
 * Connections that wait for a turn: the oldest goes first while the wait is short, and the newest when it is long. A client gives up after a
 * while and dials again. In a long queue the oldest is always about to give up, so its turn would be wasted, and so would every other.
 */
import type { Cancel, Clock } from "../../base/runtime/clock.js";

type Turn = () => void;

/** Clients allow 10 to 30 s for a connection. */
const SHORT_WAIT_MS = 3_000;

export class AdaptiveLifo {
  readonly #clock: Clock;
  /** With the time of arrival, oldest first. */
  readonly #waiting = new Map<Turn, number>();
  /** The same order, for taking from the end. May still have turns that left. */
  #stack: Turn[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get size(): number {
    return this.#waiting.size;
  }

  add(turn: Turn): Cancel {
    this.#waiting.set(turn, this.#clock.monotonicMs());
    this.#stack.push(turn);
    return () => this.#remove(turn);
  }

  take(): Turn | undefined {
    const [first] = this.#waiting;
    if (first === undefined) return undefined;
    const [oldest, arrivedMs] = first;
    const isLong = this.#clock.monotonicMs() - arrivedMs > SHORT_WAIT_MS;
    const turn = (isLong ? this.#popNewest() : undefined) ?? oldest;
    this.#remove(turn);
    return turn;
  }

  clear(): void {
    this.#waiting.clear();
    this.#stack = [];
  }

  #popNewest(): Turn | undefined {
    let turn = this.#stack.pop();
    while (turn !== undefined && !this.#waiting.has(turn)) turn = this.#stack.pop();
    return turn;
  }

  #remove(turn: Turn): void {
    this.#waiting.delete(turn);
    if (this.#stack.length > 2 * this.#waiting.size) this.#stack = [...this.#waiting.keys()];
  }
}
