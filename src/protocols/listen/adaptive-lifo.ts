/**
 * A queue of waiting connections that is FIFO while waits are short, and LIFO when they are long. Clients
 * time out and reconnect, so a long FIFO queue would only ever serve connections that are about to be
 * abandoned.
 */
import type { Cancel, Clock } from "../../base/runtime/clock.js";

type Turn = () => void;

/**
 * The wait after which the queue switches from FIFO to LIFO. Typical client connect timeouts are 10 to 30
 * seconds.
 */
const SHORT_WAIT_MS = 3_000;

export class AdaptiveLifo {
  readonly #clock: Clock;
  /** The waiting callbacks and their arrival times, oldest first. */
  readonly #waiting = new Map<Turn, number>();
  /**
   * The waiting callbacks in arrival order, for popping the newest. It may still contain entries that were
   * removed from `#waiting`.
   */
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
