/** A periodic timer that pauses while its task has nothing to do, so that an idle node rarely wakes up. */

export interface IdleAwareTimerOptions {
  readonly clock: {
    after(delayMs: number, task: () => void): () => void;
    every(periodMs: number, task: () => void): () => void;
  };
  readonly periodMs: number;
  /**
   * The function that the timer runs. `periods` is the number of timer intervals that this run stands for. It
   * is normally 1, but is 20, for example, after the timer has slept for 20 intervals.
   */
  readonly task: (periods: number) => void;
  /**
   * Called after each run of the task. Returns how long the timer may sleep before the next run: 0 to keep
   * the normal interval, or `Infinity` to sleep indefinitely. `wake` ends the sleep early.
   */
  readonly restMs: () => number;
}

/** A periodic timer that can pause while idle. It starts as soon as it is constructed. */
export class IdleAwareTimer {
  readonly #options: IdleAwareTimerOptions;
  #state: "periodic" | "resting" | "stopped" = "resting";
  #cancel: () => void = () => undefined;

  constructor(options: IdleAwareTimerOptions) {
    this.#options = options;
    this.wake();
  }

  /**
   * Resumes a paused timer, so that the task runs within one period. Returns whether the timer was paused.
   */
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
