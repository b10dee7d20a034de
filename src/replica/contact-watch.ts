/**
 * Finds out whether this process still takes part in its cluster. Knowing a leader does not show that: the link may work in one
 * direction only, the disk may stand still, or an edge's member may be far behind. A read barrier fails in each of these cases.
 */
import { RestingTimer } from "../../common/resting-timer.js";
import type { Clock } from "../base/runtime/clock.js";
import type { Logger } from "../base/runtime/logger.js";
import type { Submitter } from "./submitter.js";

export interface ContactWatchOptions {
  /** Resolves when this process has applied all that was committed before the call. */
  readonly barrier: () => Promise<unknown>;
  readonly submitter: Pick<Submitter, "submit">;
  /** The cluster has no other member to which clients could turn. */
  readonly isAlone: () => boolean;
  readonly lifecycle: {
    readonly isPaused: boolean;
    readonly knowsLeader: boolean;
    cutOffIs(isCutOff: boolean): void;
  };
  /** `FeedLimits.beatMs`, which grows with the election timeout. */
  readonly beatMs: number;
  readonly clock: Clock;
  readonly logMs: () => number;
  readonly logger: Logger;
}

const BEATS_PER_PERIOD = 2;
/** A barrier needs quick round trips. Where those are slow, a command that is applied in time serves as the proof. */
const TICK_PERIODS = 2;
/** Early enough for an edge to reach another member before the leader declares it down. */
const DOUBT_PERIODS = 3;
/** Several elections fit in, and so does a tick with all its patience. */
const CUT_OFF_PERIODS = 15;
/** Streams still open on a node that is cut off, so its clients are sent away again and again. */
const REPEAT_PERIODS = 5;
const REST_MS = 10_000;

export class ContactWatch {
  readonly #options: ContactWatchOptions;
  /** Periods are counted, not time, so that a process which was frozen gets the chance to catch up. */
  #unconfirmedPeriods = 0;
  #isTicking = false;
  #currentAtMs = 0;
  #timer: RestingTimer | null = null;

  constructor(options: ContactWatchOptions) {
    this.#options = options;
  }

  /** The last confirmation is overdue. */
  get isInDoubt(): boolean {
    return this.#unconfirmedPeriods >= DOUBT_PERIODS;
  }

  /** The log's time at which the last barrier that has passed began; 0 before the first. */
  get currentAtMs(): number {
    return this.#options.isAlone() ? this.#options.logMs() : this.#currentAtMs;
  }

  start(): void {
    const { clock, beatMs, isAlone } = this.#options;
    this.#timer = new RestingTimer({
      clock,
      periodMs: BEATS_PER_PERIOD * beatMs,
      task: () => this.#look(),
      restMs: () => (isAlone() ? REST_MS : 0),
    });
  }

  stop(): void {
    this.#timer?.stop();
  }

  #look(): void {
    const { barrier, isAlone, lifecycle, logger } = this.#options;
    // A paused member has sent its clients away already, and gives its own reason.
    if (isAlone() || lifecycle.isPaused) {
      this.#reset();
      return;
    }
    this.#unconfirmedPeriods += 1;
    const askedAtMs = this.#options.logMs();
    const passed = (): void => {
      this.#currentAtMs = askedAtMs;
      this.#confirmed();
    };
    barrier().then(passed, () => undefined);
    if (this.#unconfirmedPeriods >= TICK_PERIODS && lifecycle.knowsLeader) this.#tick();
    const overdue = this.#unconfirmedPeriods - CUT_OFF_PERIODS;
    if (overdue === 0)
      logger.warn(
        {},
        "this node is cut off from its cluster or far behind it, and sends its clients away; check that a majority of the members runs, the network in both directions, and the disk",
      );
    if (overdue >= 0 && overdue % REPEAT_PERIODS === 0) lifecycle.cutOffIs(true);
  }

  #tick(): void {
    if (this.#isTicking) return;
    this.#isTicking = true;
    this.#options.submitter.submit({ kind: "tick" }, ({ kind }) => {
      this.#isTicking = false;
      if (kind !== "failed") this.#confirmed();
    });
  }

  #confirmed(): void {
    if (this.#unconfirmedPeriods >= CUT_OFF_PERIODS)
      this.#options.logger.info({}, "this node has caught up with its cluster, and serves again");
    this.#reset();
  }

  #reset(): void {
    this.#unconfirmedPeriods = 0;
    this.#options.lifecycle.cutOffIs(false);
  }
}
