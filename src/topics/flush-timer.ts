/** Decides how long messages are batched before they are written to many subscribers. */
import type { Cancel, Clock } from "../base/runtime/clock.ts";

/** Delays shorter than this run without a timer, because timers have a resolution of one millisecond. */
const SOON_BELOW_MS = 0.25;

/**
 * The maximum time that one deferred socket write adds to the measured duration of a delivery to subscribers.
 *
 * With HTTP/2, Node.js writes to the socket only after the delivery code has returned. Those writes are timed
 * by how long the event loop takes to run a later callback. That can include unrelated work, hence the cap.
 */
const LATER_WRITE_MS_MAX = 0.1;

export interface FlushTimerOptions {
  readonly clock: Clock;
  readonly delayMsMax: number;
  /**
   * How long to pause after each run of the delivery callback `turn` while clients are publishing, as a
   * multiple of the time that the run took. The pause is capped at `delayMsMax`. Below that cap, a factor of
   * 7 limits delivery to an eighth of the time.
   */
  readonly restFactor: number;
  readonly turn: () => void;
  /**
   * The callback that delivers messages which cannot wait for the usual batching delay. `requestUrgent`
   * schedules it. Defaults to the regular delivery callback, `turn`.
   */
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
  /**
   * Whether a message was published since the last scheduled delivery began. If so, the next delivery is
   * followed by a pause that leaves CPU time for publishers.
   */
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
   * Reports a socket write that Node.js will perform only after the delivery code has returned, as it does
   * for HTTP/2. The pause between deliveries to subscribers is proportional to the time that they take, so
   * the time for this write must be measured too.
   */
  wroteLater(): void {
    this.#laterWrites += 1;
  }

  /**
   * Schedules the delivery callback `turn` for when the pause after the previous delivery has passed. Does
   * nothing if it is already scheduled.
   */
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

  /**
   * Schedules the delivery callback `urgentTurn` as soon as possible, without the pause that normally
   * separates deliveries under load.
   */
  requestUrgent(): void {
    if (this.#isStopped) return;
    this.#cancelUrgent ??= this.#options.clock.soon(() => {
      this.#cancelUrgent = null;
      this.#measure(this.#options.urgentTurn ?? this.#options.turn, true);
    });
  }

  /**
   * Runs the delivery work `task` immediately. The next scheduled delivery is delayed in proportion to the
   * time that it takes.
   */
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
    // The callback below may postpone the next delivery to subscribers, to leave CPU time for publishers.
    // Allow that only if no delivery is scheduled yet (`#cancelTurn` is null). Otherwise repeated calls could
    // postpone the same delivery forever.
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
