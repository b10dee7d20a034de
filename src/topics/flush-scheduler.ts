/**
 * When topic brokers flush, and when subscribers catch up: at the end of the present turn while little is going on; under load later and
 * fuller, so that each takes its share of the processor at most and publishers have the rest.
 */
import type { Cancel, Clock } from "../runtime/clock.js";

/** Shorter waits get no timer, because timers have a resolution of one millisecond. */
const SOON_BELOW_MS = 0.25;

export interface FlushSchedulerOptions {
  readonly clock: Clock;
  readonly delayMsMax: number;
  /** After a turn of `t` ms the next waits this many times `t`: with 7 the turns take an eighth of the time. */
  readonly restFactor: number;
  readonly turn: () => void;
  /** Runs for `requestUrgent`; defaults to `turn`. */
  readonly urgentTurn?: () => void;
}

export class FlushScheduler {
  readonly #options: FlushSchedulerOptions;
  #cancelTurn: Cancel | null = null;
  #cancelUrgent: Cancel | null = null;
  #notBeforeMs = 0;
  /** A message was published since the last turn began, so publishers need processor time. */
  #publishersBusy = false;

  constructor(options: FlushSchedulerOptions) {
    this.#options = options;
  }

  published(): void {
    this.#publishersBusy = true;
  }

  /** Schedules a turn, unless one is scheduled already. */
  request(): void {
    if (this.#cancelTurn !== null) return;
    const { clock } = this.#options;
    const waitMs = this.#notBeforeMs - clock.monotonicMs();
    const run = (): void => {
      this.#cancelTurn = null;
      const busy = this.#publishersBusy;
      this.#publishersBusy = false;
      this.#measure(this.#options.turn, busy);
    };
    this.#cancelTurn = waitMs < SOON_BELOW_MS ? clock.soon(run) : clock.after(Math.ceil(waitMs), run);
  }

  /** Schedules the urgent turn without a rest, regardless of the load. */
  requestUrgent(): void {
    this.#cancelUrgent ??= this.#options.clock.soon(() => {
      this.#cancelUrgent = null;
      this.#measure(this.#options.urgentTurn ?? this.#options.turn, true);
    });
  }

  /** Runs fan-out outside the turns and counts its time. */
  measured(task: () => void): void {
    this.#measure(task, true);
  }

  stop(): void {
    this.#cancelTurn?.();
    this.#cancelUrgent?.();
    this.#cancelTurn = null;
    this.#cancelUrgent = null;
  }

  #measure(task: () => void, busy: boolean): void {
    const { clock, delayMsMax, restFactor } = this.#options;
    const startMs = clock.monotonicMs();
    task();
    if (!busy) return;
    const endMs = clock.monotonicMs();
    const restFromMs = Math.max(this.#notBeforeMs, endMs);
    this.#notBeforeMs = Math.min(endMs + delayMsMax, restFromMs + restFactor * (endMs - startMs));
  }
}
