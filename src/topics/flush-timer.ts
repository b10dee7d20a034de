/** Decides how long messages are batched before they are written to many subscribers. */
import type { Cancel, Clock } from "../base/runtime/clock.js";

/** Delays shorter than this run without a timer, because timers have a resolution of one millisecond. */
const SOON_BELOW_MS = 0.25;

/**
 * The maximum time attributed to each write that Node defers until after a flush. Unrelated work may run in
 * between, and must not count as flush time without limit.
 */
const LATER_WRITE_MS_MAX = 0.1;

export interface FlushTimerOptions {
  readonly clock: Clock;
  readonly delayMsMax: number;
  /**
   * The pause after a turn, as a multiple of the turn's duration. With 7, turns use at most an eighth of the
   * time.
   */
  readonly restFactor: number;
  readonly turn: () => void;
  /** The callback that `requestUrgent` schedules. Defaults to `turn`. */
  readonly urgentTurn?: () => void;
}

/**
 * Paces delivery work. It runs immediately while the node is idle, and less often with larger batches under
 * load, so that publishers keep most of the CPU.
 */
export class FlushTimer {
  readonly #options: FlushTimerOptions;
  #cancelTurn: Cancel | null = null;
  #cancelUrgent: Cancel | null = null;
  #notBeforeMs = 0;
  /** Whether a message was published since the last turn began, which means that publishers need CPU time. */
  #publishersBusy = false;
  #isStopped = false;
  #laterWrites = 0;

  constructor(options: FlushTimerOptions) {
    this.#options = options;
  }

  published(): void {
    this.#publishersBusy = true;
  }

  /**
   * Records a write that Node will send only after the current turn, so that its time counts towards the next
   * pause.
   */
  wroteLater(): void {
    this.#laterWrites += 1;
  }

  /** Schedules the `turn` callback, unless it is already scheduled. */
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

  /** Schedules the `urgentTurn` callback without the usual pause, regardless of the load. */
  requestUrgent(): void {
    if (this.#isStopped) return;
    this.#cancelUrgent ??= this.#options.clock.soon(() => {
      this.#cancelUrgent = null;
      this.#measure(this.#options.urgentTurn ?? this.#options.turn, true);
    });
  }

  /** Runs unscheduled delivery work immediately, and counts its duration towards the next pause. */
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
    // Do not postpone a turn that is already scheduled, or urgent turns could delay it forever.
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
