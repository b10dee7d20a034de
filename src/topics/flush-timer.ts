/** Decides how long messages gather before they are written to many subscribers. */
import type { Cancel, Clock } from "../base/runtime/clock.js";

/** Shorter waits get no timer, because timers have a resolution of one millisecond. */
const SOON_BELOW_MS = 0.25;

/** A bound on the time of a write that Node sends later. Other work may run between a turn and its writes, and must not count without limit. */
const LATER_WRITE_MS_MAX = 0.1;

export interface FlushTimerOptions {
  readonly clock: Clock;
  readonly delayMsMax: number;
  /** After a turn of `t` ms the next waits this many times `t`: with 7 the turns take an eighth of the time. */
  readonly restFactor: number;
  readonly turn: () => void;
  /** Runs for `requestUrgent`; defaults to `turn`. */
  readonly urgentTurn?: () => void;
}

/** Turns come at once while the node is idle, later and fuller under load, so that publishers keep most of the processor. */
export class FlushTimer {
  readonly #options: FlushTimerOptions;
  #cancelTurn: Cancel | null = null;
  #cancelUrgent: Cancel | null = null;
  #notBeforeMs = 0;
  /** A message was published since the last turn began, so publishers need processor time. */
  #publishersBusy = false;
  #isStopped = false;
  #laterWrites = 0;

  constructor(options: FlushTimerOptions) {
    this.#options = options;
  }

  published(): void {
    this.#publishersBusy = true;
  }

  /** A sink has taken bytes that Node sends only after this turn. */
  wroteLater(): void {
    this.#laterWrites += 1;
  }

  /** Schedules a turn, unless one is scheduled already. */
  request(): void {
    if (this.#cancelTurn !== null || this.#isStopped) return;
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
    if (this.#isStopped) return;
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
    this.#isStopped = true;
  }

  #measure(task: () => void, busy: boolean): void {
    const { clock } = this.#options;
    const startMs = clock.monotonicMs();
    this.#laterWrites = 0;
    task();
    if (!busy) return;
    const endMs = clock.monotonicMs();
    this.#restFor(endMs - startMs);
    const laterMsMax = this.#laterWrites * LATER_WRITE_MS_MAX;
    if (laterMsMax === 0) return;
    // An older request keeps its time, or urgent turns could put it off for ever.
    const mayPutOff = this.#cancelTurn === null;
    clock.soon(() => {
      this.#restFor(Math.min(laterMsMax, clock.monotonicMs() - endMs));
      if (!mayPutOff || this.#cancelTurn === null) return;
      this.#cancelTurn();
      this.#cancelTurn = null;
      this.request();
    });
  }

  #restFor(spentMs: number): void {
    const { clock, delayMsMax, restFactor } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#notBeforeMs = Math.min(
      nowMs + delayMsMax,
      Math.max(this.#notBeforeMs, nowMs) + restFactor * spentMs,
    );
  }
}
