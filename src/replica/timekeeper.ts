/**
 * Keeps the log's time. Every member polls the voters' clocks for its log clock. The leader submits a tick when the log has been idle,
 * so that a starting cluster finds a recent time there, and a correction when the dates differ from those clocks.
 */

import type { WallClocks } from "../../cluster/wall-clocks.js";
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
/** A starting member asks until a voter has the time, with pauses that grow by this much. */
const SETTLE_POLL_MS = 20;
/** Every start steps the time a little. */
const LOGGED_STEP_MS_MIN = 1_000;
const CORRECTED =
  "the dates were corrected to match the clocks of a majority of the members; running durations keep their length";

export class Timekeeper {
  readonly #options: TimekeeperOptions;
  #askAtMs = Number.NEGATIVE_INFINITY;
  /** The jumps of the wall clock before the last poll. */
  #jumps = 0;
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
    this.#cancel ??= clock.every(PERIOD_MS, () => this.#look());
    for (let pauseMs = SETTLE_POLL_MS; !clock.isSet && isWanted(); pauseMs += SETTLE_POLL_MS) {
      await new Promise<void>((resolve) => {
        clock.after(Math.min(pauseMs, PERIOD_MS), resolve);
        void this.#ask(resolve);
      });
    }
    await this.#correcting;
  }

  stop(): void {
    this.#cancel?.();
  }

  /** Called after each envelope or snapshot: the log's clock learns the time when it is read. */
  applied(): void {
    this.#options.clock.nowMs();
  }

  #look(): void {
    const { clock, isLeader, appliedMs } = this.#options;
    const nowMs = clock.nowMs();
    if (isLeader() && appliedMs() > 0 && nowMs - appliedMs() >= TICK_AFTER_MS) this.#tick();
    // Only the leader's time runs fast. A member that fell behind it would date the expiry of messages too early.
    const lags = (clock.logTime()?.lagMs ?? 0) > 0;
    const isWrong = isLeader() && clock.correction() !== null;
    if (lags || isWrong || clock.monotonicMs() >= this.#askAtMs || clock.jumps > this.#jumps)
      void this.#ask();
  }

  async #ask(onSet?: () => void): Promise<void> {
    const { clock, poll, isLeader, logger } = this.#options;
    this.#jumps = clock.jumps;
    const agreed = await poll((time) => {
      clock.heard(time);
      onSet?.();
    });
    if (agreed === null) return;
    // One node decides how long the cluster was down.
    const resumedMs = !clock.isSet && isLeader() ? clock.resume(agreed) : 0;
    const correctedMs = clock.agreed(agreed, agreed.isAlone);
    if (!clock.isSet && agreed.hasOlderVoter) await this.#learnFromLog();
    if (!clock.isSet) return;
    this.#askAtMs = clock.monotonicMs() + ASK_MS;
    this.#correcting ??= this.#correct();
    onSet?.();
    const stepMs = Math.round(resumedMs + correctedMs);
    if (stepMs <= LOGGED_STEP_MS_MIN || !isLeader()) return;
    logger.info(
      { stepMs },
      "the cluster's time was corrected to match the clocks of a majority of its members",
    );
    this.#tick();
  }

  /** `null` if there is nothing to do. */
  #correct(): Promise<void> | null {
    const { clock, isLeader, submit, logger } = this.#options;
    const correction = isLeader() ? clock.correction() : null;
    if (correction === null) return null;
    const { offsetMs, stepMs } = correction;
    return new Promise<CommandResult>((done) => submit({ kind: "correct-dates", offsetMs }, done)).then(
      ({ kind }) => {
        this.#correcting = null;
        if (kind === "done") logger.info({ stepMs }, CORRECTED);
      },
    );
  }

  /** A leader of an older release tells no time, but answers a late envelope with a tick. That lies before this node's second envelope. */
  async #learnFromLog(): Promise<void> {
    const { clock, submit } = this.#options;
    if (this.#isTicking) return;
    const ticks = (): Promise<boolean> =>
      new Promise((resolve) => submit({ kind: "tick" }, ({ kind }) => resolve(kind === "done")));
    this.#isTicking = true;
    if ((await ticks()) && (await ticks())) clock.heard({ timeMs: clock.nowMs(), lagMs: 0 });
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
