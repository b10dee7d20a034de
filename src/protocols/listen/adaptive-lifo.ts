/**
 * A queue of waiting connections that is FIFO while waits are short, and LIFO when they are long. Clients
 * time out and reconnect, so a long FIFO queue would only ever serve connections that are about to be
 * abandoned.
 */
import type { Cancel, Clock } from "../../base/runtime/clock.ts";

type Turn = () => void;

/**
 * Queued connections are normally served oldest first. Once the oldest has waited this long, the newest are
 * served first instead, because their clients are the least likely to give up. The time is well below typical
 * connect timeouts of 10 to 30 seconds.
 */
const SHORT_WAIT_MS = 3_000;

export class AdaptiveLifo {
  readonly #clock: Clock;
  /**
   * For each queued connection, the callback that lets it proceed and the time at which it was queued. The
   * oldest comes first.
   */
  readonly #waiting = new Map<Turn, number>();
  /**
   * The callbacks of the queued connections as a stack, so that the newest can be found quickly. Entries that
   * are no longer in `#waiting` may remain here, and are skipped when popped.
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
