/**
 * Slows the soak test's clients down when this process cannot keep up. The process also relays the traffic between the
 * nodes, so overloading it would delay every commit, and the clients' retries would make that worse.
 */
const LOOK_MS = 500;
/** The highest fraction of the time that the event loop may work or wait for a CPU before the clients slow down. */
const UTILIZATION_MAX = 0.6;
const STRETCH = { max: 8, up: 1.3, down: 1.1 } as const;

export class Throttle {
  /** Multiplies the clients' pauses and timeouts. */
  stretch = 1;
  #sum = 0;
  #looks = 0;

  constructor() {
    let last = performance.eventLoopUtilization();
    setInterval(() => {
      const isBusy = performance.eventLoopUtilization(last).utilization > UTILIZATION_MAX;
      last = performance.eventLoopUtilization();
      this.stretch = isBusy
        ? Math.min(STRETCH.max, this.stretch * STRETCH.up)
        : Math.max(1, this.stretch / STRETCH.down);
      this.#sum += 1 / this.stretch;
      this.#looks += 1;
    }, LOOK_MS).unref();
  }

  /** The mean speed so far, as a fraction of the full speed. */
  get share(): number {
    return this.#sum / this.#looks;
  }
}
