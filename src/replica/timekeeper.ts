/**
 * Keeps the log's time. The leader polls the voters' clocks, makes its log clock follow their majority, and submits a
 * tick when the log has been idle, so that a starting node finds a recent time there.
 */

import type { Command } from "../commands/command.js";
import type { LogClock } from "../commands/log-clock.js";
import type { Cancel } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import type { Done } from "./submitter.js";

export interface TimekeeperOptions {
  readonly clock: LogClock;
  readonly submit: (command: Command, done: Done) => void;
  /** The log's time, as applied here; 0 before the first envelope. */
  readonly appliedMs: () => number;
  readonly isLeader: () => boolean;
  /** The time that a majority of the voters agree on; `null` without enough answers. */
  readonly agreedMs: () => Promise<number | null>;
  readonly logger: Logger;
}

const PERIOD_MS = 1_000;
/** How often a leader asks for the voters' clocks. */
const ASK_MS = 10_000;
/** The longest that the log's time may lag in an idle group. */
const TICK_AFTER_MS = 60_000;
/** An envelope this old comes from a node that took its time from an idle log, typically just after a start. */
const LATE_MS = 1_000;
/** A new leader asks for the clocks within a period, and its tick needs a commit. */
const SETTLE_MS = 2 * PERIOD_MS;
const SETTLE_POLL_MS = 20;

export class Timekeeper {
  readonly #options: TimekeeperOptions;
  #askAtMs = Number.NEGATIVE_INFINITY;
  #isAsking = false;
  #isTicking = false;
  #cancel: Cancel = () => undefined;

  constructor(options: TimekeeperOptions) {
    this.#options = options;
  }

  /** Resolves when the clocks were asked for the first time, if this node leads. */
  async start(): Promise<void> {
    this.#cancel = this.#options.clock.every(PERIOD_MS, () => void this.#look());
    await this.#look();
  }

  stop(): void {
    this.#cancel();
  }

  /**
   * Waits a moment while the log's time is behind this node's wall clock, because the leader may be about to step it over the
   * group's downtime. A delay that began before that step would be cut short by it. A wrong wall clock only costs the moment.
   */
  async settled(): Promise<void> {
    const { clock } = this.#options;
    const deadlineMs = clock.monotonicMs() + SETTLE_MS;
    while (clock.wallOffsetMs > LATE_MS && clock.monotonicMs() < deadlineMs)
      await new Promise<void>((resolve) => clock.after(SETTLE_POLL_MS, resolve));
  }

  /**
   * Called after each envelope. If it was stamped late, a tick corrects its node's clock, or messages would expire and delays end
   * early. The first envelope after a peer's start always gets one, since a lag below `LATE_MS` looks like the time of a commit.
   */
  applied(isPeerStart = false): void {
    const { clock, appliedMs, isLeader } = this.#options;
    if ((isPeerStart || clock.nowMs() - appliedMs() > LATE_MS) && isLeader()) this.#tick();
  }

  async #look(): Promise<void> {
    const { clock, isLeader, appliedMs } = this.#options;
    const nowMs = clock.nowMs();
    if (!isLeader()) {
      clock.forgetAgreed();
      this.#askAtMs = Number.NEGATIVE_INFINITY;
      return;
    }
    if (appliedMs() > 0 && nowMs - appliedMs() >= TICK_AFTER_MS) this.#tick();
    if (!this.#isAsking && clock.monotonicMs() >= this.#askAtMs) await this.#ask();
  }

  async #ask(): Promise<void> {
    const { clock, agreedMs, isLeader, logger } = this.#options;
    this.#isAsking = true;
    const agreed = await agreedMs();
    this.#isAsking = false;
    if (!isLeader()) return;
    if (agreed === null) {
      clock.forgetAgreed();
      return;
    }
    this.#askAtMs = clock.monotonicMs() + ASK_MS;
    const stepMs = clock.agreed(agreed);
    if (stepMs === 0) return;
    logger.info(
      { stepMs: Math.round(stepMs) },
      "the cluster's time was corrected to match the clocks of a majority of its members",
    );
    this.#tick();
  }

  #tick(): void {
    if (this.#isTicking) return;
    this.#isTicking = true;
    this.#options.submit({ kind: "tick" }, () => {
      this.#isTicking = false;
    });
  }
}
