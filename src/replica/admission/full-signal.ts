/**
 * Tracks whether this process is rejecting writes because the disk is full or a user has reached its disk
 * quota. Logs, metrics and the status overview report this. Meanwhile, it also holds off "no messages on this
 * topic" alarms, since the devices are in fact still sending.
 */

import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import type { RestartSilencesCommand } from "../../state-machine/alarms/commands.js";
import { RESTART_AFTER_RATIO, silenceRules, silencesOf } from "../../state-machine/alarms/silences.js";
import { RESTARTED_SILENCES_SINCE } from "../../state-machine/cluster-version.js";
import type { Candidate, Resources } from "./check.js";
import { storedBytesOf } from "./disk-checks.js";
import { THRESHOLDS } from "./thresholds.js";

const { periodMs, holdMsMin, holdMsMax, restartPeriodMsMax, usersMax, topicsPerPeriodMax } =
  THRESHOLDS.fullSignal;

export interface FullSignalOptions extends Pick<Resources, "machine" | "disk" | "diskQuotas"> {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly submit: (command: RestartSilencesCommand) => void;
}

/** Records the latest `disk_full` error that one user got for a write. */
interface Refusal {
  atMs: number;
  bytes: number;
  /**
   * Whether this user's write was rejected because of its own disk quota, rather than because the disk is
   * full for everyone.
   */
  isQuota: boolean;
  /**
   * The user who got this `disk_full` error, plus the creators of the topics that it tried to write to.
   * Alarms about silent topics are suspended for these users, because messages are in fact being sent, only
   * to be rejected.
   */
  readonly owners: Set<string>;
}

export class FullSignal {
  readonly #options: FullSignalOptions;
  readonly #refusals = new Map<string, Refusal>();
  /**
   * The topics on which a write was recently rejected with `disk_full`. They look silent although devices are
   * sending. A periodic check suspends their "no messages on this topic" alarms, and clears this map.
   */
  readonly #topics = new Map<string, Refusal>();
  #nextRestartMs = 0;
  #cancelTimer: Cancel | null = null;

  constructor(options: FullSignalOptions) {
    this.#options = options;
  }

  /** Whether the writes of some or all users are refused. */
  get isFull(): boolean {
    return this.#options.disk().refuses !== "nothing" || this.usersAtQuota > 0;
  }

  get usersAtQuota(): number {
    return [...this.#refusals.values()].filter(({ isQuota }) => isQuota).length;
  }

  /** Records that a client's command was rejected with `disk_full`. */
  refused({ user, needs, reservation }: Candidate): void {
    const { clock, disk, logger } = this.#options;
    const known = this.#refusals.get(user);
    if (known === undefined && this.#refusals.size > usersMax) return;
    const refusal = known ?? { atMs: 0, bytes: 0, isQuota: false, owners: new Set<string>() };
    this.#refusals.set(user, refusal);
    refusal.atMs = clock.monotonicMs();
    refusal.bytes = storedBytesOf(needs);
    this.#addOwner(refusal, user);
    for (const { topic } of needs.writes)
      if (this.#topics.size < topicsPerPeriodMax) this.#topics.set(topic, refusal);
    if (!refusal.isQuota && reservation.user !== null && disk().refuses === "nothing") {
      refusal.isQuota = true;
      logger.error({ code: "disk_full", user }, "a user has filled its disk quota: its writes are refused");
    }
    this.#cancelTimer ??= clock.every(periodMs, () => this.#review());
  }

  stop(): void {
    this.#cancelTimer?.();
    this.#cancelTimer = null;
  }

  #addOwner({ owners }: Refusal, owner: string): void {
    if (owners.has(owner) || owners.size > usersMax) return;
    owners.add(owner);
    this.#nextRestartMs = 0;
  }

  #addTopicOwners(): void {
    for (const { watches } of silenceRules(this.#options.machine().alarms)) {
      for (const [topic, refusal] of this.#topics) {
        const watch = watches.get(topic);
        if (watch !== undefined) this.#addOwner(refusal, watch.user);
      }
    }
    this.#topics.clear();
  }

  #review(): void {
    this.#addTopicOwners();
    const { clock, logger } = this.#options;
    const nowMs = clock.monotonicMs();
    const ended = [...this.#refusals].filter(([user, refusal]) => this.#hasEnded(user, refusal, nowMs));
    // Rejected writes make topics look silent, so keep restarting the timers of "no messages on this topic"
    // alarms. Restart them once more when a user can write again, to give its devices time to send.
    if (ended.length > 0 || nowMs >= this.#nextRestartMs) this.#restartSilences(nowMs);
    for (const [user, { isQuota }] of ended) {
      this.#refusals.delete(user);
      if (isQuota) logger.info({ user }, "a user's writes are no longer being refused for its disk quota");
    }
    if (this.#refusals.size === 0) this.stop();
  }

  /**
   * Returns whether to stop reporting `user` as out of disk space. `atMs` and `bytes` are the time and size
   * of the user's last rejected write. After at least `holdMsMin`, reporting stops once there is room for
   * such a write. After `holdMsMax`, it stops regardless.
   */
  #hasEnded(user: string, { atMs, bytes }: Refusal, nowMs: number): boolean {
    const { disk, diskQuotas } = this.#options;
    if (nowMs - atMs < holdMsMin) return false;
    return (
      nowMs - atMs >= holdMsMax || (disk().refuses === "nothing" && diskQuotas.freeSpaceOf(user) >= bytes)
    );
  }

  /**
   * Prevents false "no messages on this topic" alarms while writes fail with `disk_full`. Rejected writes
   * never reach the state machine, so it would conclude that the devices had stopped. This submits a command
   * that restarts the alarms' timers for the affected users.
   */
  #restartSilences(nowMs: number): void {
    const { alarms, clusterVersion } = this.#options.machine();
    if (clusterVersion < RESTARTED_SILENCES_SINCE) return;
    const periodsMs = silenceRules(alarms).map(({ settings }) => RESTART_AFTER_RATIO * settings.forMs);
    if (periodsMs.length === 0) return;
    this.#nextRestartMs = nowMs + Math.min(restartPeriodMsMax, ...periodsMs);
    const owners = new Set([...this.#refusals.values()].flatMap((refusal) => [...refusal.owners]));
    const users = owners.size > usersMax ? [] : [...owners];
    if (silencesOf(alarms, users).next().done !== true)
      this.#options.submit({ kind: "restart-silences", users });
  }
}
