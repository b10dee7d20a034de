/**
 * A queue for costly tasks that uses a bounded part of each turn of the event loop, so that many clients subscribing to `#` at once cannot
 * starve the others.
 */
import type { Clock } from "./clock.js";

/** After this time the remaining tasks wait for the next turn. A single task may take longer. */
const TURN_MS = 5;

export class TurnBudget {
  readonly #clock: Clock;
  #waiting: (() => void)[] = [];
  #spentMs = 0;
  #isTurnAsked = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Runs `task` at once if this turn has time left and the queue is empty; otherwise queues it. */
  run(task: () => void): void {
    this.#waiting.push(task);
    if (this.#waiting.length === 1) this.#serve();
  }

  #serve(): void {
    while (this.#spentMs < TURN_MS) {
      const task = this.#waiting.shift();
      if (task === undefined) break;
      const startMs = this.#clock.monotonicMs();
      task();
      this.#spentMs += this.#clock.monotonicMs() - startMs;
    }
    if (this.#isTurnAsked || this.#spentMs === 0) return;
    this.#isTurnAsked = true;
    this.#clock.soon(() => {
      this.#isTurnAsked = false;
      this.#spentMs = 0;
      if (this.#waiting.length > 0) this.#serve();
    });
  }
}
