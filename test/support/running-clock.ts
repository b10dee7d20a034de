/**
 * A clock for testing timeouts over real sockets. It advances by itself in fixed steps, and a late step still counts as one. So a
 * busy machine neither triggers a timeout nor inflates a measured time.
 */
import { type Cancel, systemClock } from "../../src/base/runtime/clock.ts";
import { ManualClock } from "./manual-clock.ts";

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
