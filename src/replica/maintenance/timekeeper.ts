/**
 * Maintains the cluster's replicated clock, whose time is recorded in Raft log entries. Every member polls
 * the voters' clocks to set its own copy.
 *
 * The leader corrects the cluster's date when it differs from the voters' wall clocks. It also appends a
 * `tick` command to an idle log, so that the log holds a recent time when the cluster restarts.
 */

import type { WallClocks } from "../../../cluster/wall-clocks.ts";
import type { ClockPoll } from "../../../common/log-time.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { LogClock } from "../../commands/log-clock.ts";
import type { Command } from "../../state-machine/command.ts";
import type { CommandResult } from "../../state-machine/effects.ts";
import type { Done } from "../submitting/batch.ts";

export interface TimekeeperOptions {
  readonly clock: LogClock;
  readonly submit: (command: Command, done: Done) => void;
  /**
   * Returns the timestamp of the last batch of commands that this node has applied from the Raft log, or 0 if
   * it has applied none.
   */
  readonly appliedMs: () => number;
  readonly isReadyLeader: () => boolean;
  readonly poll: WallClocks["poll"];
  readonly logger: Logger;
}

const PERIOD_MS = 1_000;
/** How often a member asks for the voters' clocks. */
const ASK_MS = 10_000;
/**
 * After this long without a new Raft log entry, the leader submits a `tick` command, so that the log always
 * contains a recent timestamp.
 */
const TICK_AFTER_MS = 60_000;
/**
 * A member that does not know the cluster's time yet keeps asking the voters for their clocks. The pause
 * between two attempts grows by this much each time.
 */
const SETTLE_POLL_MS = 20;
/** The size above which a time correction is logged. Smaller corrections happen at every startup. */
const LOGGED_STEP_MS_MIN = 1_000;
const CORRECTED =
  "the dates were corrected to match the clocks of a majority of the members; running durations keep their length";
const MISSED_DOWNTIME =
  "the clocks were set forward soon after the start; the dates were corrected, and the first such step counts as downtime";

export class Timekeeper {
  readonly #options: TimekeeperOptions;
  #askAtMs = Number.NEGATIVE_INFINITY;
  #cancelRetry: Cancel | null = null;
  /**
   * The callbacks that wake the pending `start` calls, which are waiting for this node to learn the cluster's
   * time.
   */
  readonly #waiting: (() => void)[] = [];
  #isTicking = false;
  #correcting: Promise<void> | null = null;
  #cancel: Cancel | null = null;

  constructor(options: TimekeeperOptions) {
    this.#options = options;
  }

  /**
   * Starts polling the voters' clocks. Resolves once this node knows the cluster's current time, or once
   * `isWanted` returns false. Until then, the node knows only the time of its last log entry, so a deadline
   * computed from that would be too early.
   *
   * Apply all committed entries first. It is safe to call this more than once.
   */
  async start(isWanted: () => boolean): Promise<void> {
    const { clock } = this.#options;
    if (this.#cancel === null) {
      this.#cancel = clock.every(PERIOD_MS, () => this.#look());
      clock.onNeedsPoll = () => this.#askUntilConfirmed(0);
      this.#askUntilConfirmed(SETTLE_POLL_MS);
      void this.#ask();
    }
    while (!clock.isSet && isWanted() && clock.onNeedsPoll !== null)
      await new Promise<void>((resolve) => this.#waiting.push(resolve));
    await this.#correcting;
  }

  stop(): void {
    this.#cancel?.();
    this.#cancelRetry?.();
    this.#options.clock.onNeedsPoll = null;
    this.#wake();
  }

  /**
   * Advances this node's copy of the cluster's clock to the timestamp of the last applied log entry. Call
   * this after applying entries or a snapshot. The clock advances as a side effect of `nowMs`, which is why
   * the result is unused.
   */
  applied(): void {
    this.#options.clock.nowMs();
  }

  #look(): void {
    const { clock, isReadyLeader, appliedMs } = this.#options;
    const nowMs = clock.nowMs();
    if (isReadyLeader() && appliedMs() > 0 && nowMs - appliedMs() >= TICK_AFTER_MS) this.#tick();
    const lags = (clock.logTime()?.lagMs ?? 0) > 0;
    if (!clock.needsPoll && (lags || clock.monotonicMs() >= this.#askAtMs)) void this.#ask();
  }

  #askUntilConfirmed(pauseMs: number): void {
    const { clock } = this.#options;
    this.#cancelRetry?.();
    this.#cancelRetry = clock.after(pauseMs, () => {
      this.#wake();
      if (!clock.needsPoll) return;
      this.#askUntilConfirmed(Math.min(pauseMs + SETTLE_POLL_MS, PERIOD_MS));
      void this.#ask();
    });
  }

  #wake(): void {
    for (const resolve of this.#waiting.splice(0)) resolve();
  }

  async #ask(): Promise<void> {
    const { clock, poll, isReadyLeader, logger } = this.#options;
    const agreed = await poll((time) => {
      // Decide when to ask for the cluster's time again. Normally that is after `ASK_MS`. If this node's copy
      // of the clock turned out to be wrong, ask again within a second, in case it keeps drifting.
      this.#askAtMs = clock.monotonicMs() + (clock.heard(time) ? 0 : ASK_MS);
      this.#wake();
    });
    if (agreed === null) return;
    const stepMs = Math.round(clock.polled(agreed));
    if (isReadyLeader()) this.#askAtMs = clock.monotonicMs() + ASK_MS;
    this.#correcting ??= this.#correct(agreed);
    this.#wake();
    if (stepMs <= LOGGED_STEP_MS_MIN) return;
    logger.info(
      { stepMs },
      "the cluster's time was corrected to match the clocks of a majority of its members",
    );
    this.#tick();
  }

  /**
   * Submits a command that corrects the cluster's date and time if they differ from the voters' wall clocks
   * in `poll`. Returns `null` if no correction is needed.
   */
  #correct(poll: ClockPoll): Promise<void> | null {
    const { clock, submit, logger } = this.#options;
    const command = clock.correction(poll);
    if (command === null) return null;
    const stepMs = command.offsetMs - (clock.logTime()?.offsetMs ?? 0);
    const downtime = clock.missedDowntime(command);
    if (downtime !== null) submit(downtime, () => undefined);
    return new Promise<CommandResult>((done) => submit(command, done)).then(({ kind }) => {
      this.#correcting = null;
      this.#askAtMs = Number.NEGATIVE_INFINITY;
      if (kind !== "done") return;
      // The cluster's clock has just been corrected, so append a no-op log entry. Each entry records an
      // estimate of how far that clock is behind real time. Without a new entry, the log would still show the
      // lag from before the correction.
      submit({ kind: "tick" }, () => undefined);
      if (Math.abs(stepMs) > LOGGED_STEP_MS_MIN)
        logger.info({ stepMs }, downtime === null ? CORRECTED : MISSED_DOWNTIME);
    });
  }

  #tick(): void {
    if (this.#isTicking) return;
    this.#isTicking = true;
    this.#options.submit({ kind: "tick" }, () => {
      this.#isTicking = false;
    });
  }
}
