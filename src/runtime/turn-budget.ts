/**
 * A queue for costly tasks that uses a bounded part of each turn of the event loop, so that many clients subscribing to `#` at once cannot
 * starve the others.
 */
import type { Clock } from "./clock.js";

/** After this time the remaining tasks wait for the next turn. A single task may take longer. */
const TURN_MS = 5;

export class TurnBudget {
  readonly #clock: Clock;
  readonly #taskMsMin: number;
  #waiting: (() => void)[] = [];
  /** Older than `#waiting`, and reversed: `shift` copies a long array each time. */
  #due: (() => void)[] = [];
  #spentMs = 0;
  #isTurnAsked = false;

  /** A task counts for at least `taskMsMin`, which covers work that it only sets off. */
  constructor(clock: Clock, taskMsMin = 0) {
    this.#taskMsMin = taskMsMin;
    this.#clock = clock;
  }

  /** Runs `task` at once if this turn has time left and the queue is empty; otherwise queues it. */
  run(task: () => void): void {
    this.#waiting.push(task);
    if (this.#waiting.length + this.#due.length === 1) this.#serve();
  }

  #serve(): void {
    while (this.#spentMs < TURN_MS) {
      if (this.#due.length === 0) [this.#due, this.#waiting] = [this.#waiting.reverse(), this.#due];
      const task = this.#due.pop();
      if (task === undefined) break;
      const startMs = this.#clock.monotonicMs();
      task();
      this.#spentMs += Math.max(this.#taskMsMin, this.#clock.monotonicMs() - startMs);
    }
    if (this.#isTurnAsked || this.#spentMs === 0) return;
    this.#isTurnAsked = true;
    this.#clock.soon(() => {
      this.#isTurnAsked = false;
      this.#spentMs = 0;
      this.#serve();
    });
  }
}
