/** A periodic timer that pauses while its task has nothing to do, so that a node at rest seldom wakes. */

export interface RestingTimerOptions {
  readonly clock: {
    after(delayMs: number, task: () => void): () => void;
    every(periodMs: number, task: () => void): () => void;
  };
  readonly periodMs: number;
  /** `periods` is 1, or the length of the rest that has just run out. */
  readonly task: (periods: number) => void;
  /** Asked after each run: how long the next may wait unless `wake` is called. May be 0 or infinite. */
  readonly restMs: () => number;
}

/** Starts when it is made. */
export class RestingTimer {
  readonly #options: RestingTimerOptions;
  #state: "periodic" | "resting" | "stopped" = "resting";
  #cancel: () => void = () => undefined;

  constructor(options: RestingTimerOptions) {
    this.#options = options;
    this.wake();
  }

  /** The task runs within one period. Returns whether this ended a rest. */
  wake(): boolean {
    if (this.#state !== "resting") return false;
    this.#cancel();
    this.#state = "periodic";
    this.#cancel = this.#options.clock.every(this.#options.periodMs, () => this.#run(1));
    return true;
  }

  stop(): void {
    this.#state = "stopped";
    this.#cancel();
  }

  #run(periods: number): void {
    const { clock, periodMs, task, restMs } = this.#options;
    task(periods);
    if (this.#state === "stopped") return;
    const rest = Math.floor(restMs() / periodMs);
    if (rest <= 1) {
      this.wake();
      return;
    }
    this.#cancel();
    this.#state = "resting";
    if (Number.isFinite(rest)) this.#cancel = clock.after(rest * periodMs, () => this.#run(rest));
  }
}
