/**
 * A clock for tests of deadlines over real sockets. It runs by itself, but only while this process does: a step that comes late counts
 * as one step. So a busy machine neither ends a deadline nor lengthens a measured time.
 */
import { type Cancel, systemClock } from "../../src/base/runtime/clock.js";
import { ManualClock } from "./manual-clock.js";

const STEP_MS = 5;

export class RunningClock extends ManualClock {
  #isRunning = false;

  override after(delayMs: number, run: () => void): Cancel {
    if (!this.#isRunning) this.#runWhileTimersWait();
    return super.after(delayMs, run);
  }

  #runWhileTimersWait(): void {
    this.#isRunning = true;
    const stop = systemClock.every(STEP_MS, () => {
      this.advance(STEP_MS);
      this.#isRunning = this.nextTimerMs !== null;
      if (!this.#isRunning) stop();
    });
  }
}
