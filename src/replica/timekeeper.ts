/**
 * Keeps the log's time. Every member polls the voters' clocks for its log clock. The leader submits a tick when the log has been idle,
 * so that a starting cluster finds a recent time there, and a correction when the dates differ from those clocks.
 */

import type { WallClocks } from "../../cluster/wall-clocks.js";
import type { ClockPoll } from "../../common/log-time.js";
import type { Cancel } from "../base/runtime/clock.js";
import type { Logger } from "../base/runtime/logger.js";
import type { LogClock } from "../commands/log-clock.js";
import type { Command } from "../state-machine/command.js";
import type { CommandResult } from "../state-machine/effects.js";
import type { Done } from "./submitter.js";

export interface TimekeeperOptions {
  readonly clock: LogClock;
  readonly submit: (command: Command, done: Done) => void;
  /** The log's time, as applied here; 0 before the first envelope. */
  readonly appliedMs: () => number;
  readonly isLeader: () => boolean;
  readonly poll: WallClocks["poll"];
  readonly logger: Logger;
}

const PERIOD_MS = 1_000;
/** How often a member asks for the voters' clocks. */
const ASK_MS = 10_000;
/** The longest that the log's time may lag in an idle group. */
const TICK_AFTER_MS = 60_000;
/** A member polls until its time is confirmed, with pauses that grow by this much. */
const SETTLE_POLL_MS = 20;
/** Every start steps the time a little. */
const LOGGED_STEP_MS_MIN = 1_000;
const CORRECTED =
  "the dates were corrected to match the clocks of a majority of the members; running durations keep their length";
const MISSED_DOWNTIME =
  "the clocks were set forward soon after the start; the dates were corrected, and the first such step counts as downtime";

export class Timekeeper {
  readonly #options: TimekeeperOptions;
  #askAtMs = Number.NEGATIVE_INFINITY;
  #cancelRetry: Cancel | null = null;
  /** Calls of `start` that wait for the next poll. */
  readonly #waiting: (() => void)[] = [];
  #isTicking = false;
  #correcting: Promise<void> | null = null;
  #cancel: Cancel | null = null;

  constructor(options: TimekeeperOptions) {
    this.#options = options;
  }

  /**
   * Resolves once this node has the log's time, or `isWanted` is false. A duration that began earlier would be dated at the last entry,
   * and end early. The caller has applied the committed entries. May be called again.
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

  /** Called after each envelope or snapshot: the log's clock learns the time when it is read. */
  applied(): void {
    this.#options.clock.nowMs();
  }

  #look(): void {
    const { clock, isLeader, appliedMs } = this.#options;
    const nowMs = clock.nowMs();
    if (isLeader() && appliedMs() > 0 && nowMs - appliedMs() >= TICK_AFTER_MS) this.#tick();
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
    const { clock, poll, isLeader, logger } = this.#options;
    const agreed = await poll((time) => {
      // A follower whose monotonic clock runs at another rate than the leader's asks every second.
      this.#askAtMs = clock.monotonicMs() + (clock.heard(time) ? 0 : ASK_MS);
      this.#wake();
    });
    if (agreed === null) return;
    const stepMs = Math.round(clock.polled(agreed));
    if (isLeader()) this.#askAtMs = clock.monotonicMs() + ASK_MS;
    this.#correcting ??= this.#correct(agreed);
    if (!clock.isSet && agreed.hasOlderVoter) await this.#learnFromLog(agreed.term);
    this.#wake();
    if (stepMs <= LOGGED_STEP_MS_MIN) return;
    logger.info(
      { stepMs },
      "the cluster's time was corrected to match the clocks of a majority of its members",
    );
    this.#tick();
  }

  /** `null` if there is nothing to do. */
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
      // The entry of the correction still carries the lag that it has removed.
      submit({ kind: "tick" }, () => undefined);
      if (Math.abs(stepMs) > LOGGED_STEP_MS_MIN)
        logger.info({ stepMs }, downtime === null ? CORRECTED : MISSED_DOWNTIME);
    });
  }

  /** A leader of an older release tells no time, but answers a late envelope with a tick. That lies before this node's second envelope. */
  async #learnFromLog(term: number): Promise<void> {
    const { clock, submit } = this.#options;
    if (this.#isTicking) return;
    const ticks = (): Promise<boolean> =>
      new Promise((resolve) => submit({ kind: "tick" }, ({ kind }) => resolve(kind === "done")));
    this.#isTicking = true;
    if ((await ticks()) && (await ticks()) && !clock.isSet)
      clock.heard({ timeMs: clock.nowMs(), lagMs: 0, ageMs: 0, term });
    this.#isTicking = false;
  }

  #tick(): void {
    if (this.#isTicking) return;
    this.#isTicking = true;
    this.#options.submit({ kind: "tick" }, () => {
      this.#isTicking = false;
    });
  }
}
