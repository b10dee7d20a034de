/**
 * Tracks whether this process is rejecting writes for lack of disk space, either because the disk is full or
 * because a user has reached its quota. Logging, the overview, the metrics and silence alarms all rely on
 * this one signal.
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

/** The most recent write that was rejected with `disk_full` for one user. */
interface Refusal {
  atMs: number;
  bytes: number;
  /** Whether the write was rejected because of the user's quota, while other users could still write. */
  isQuota: boolean;
  /**
   * The users whose silence alarms are affected: the rejected user, and the creators of the monitored topics
   * that it wrote to. Alarms track a topic's creator, not its publishers.
   */
  readonly owners: Set<string>;
}

export class FullSignal {
  readonly #options: FullSignalOptions;
  readonly #refusals = new Map<string, Refusal>();
  /** The topics of the writes rejected since the last periodic check. */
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
    // Also restart the silence alarm timers when a user's rejections end, to give its devices time to send
    // their next message.
    if (ended.length > 0 || nowMs >= this.#nextRestartMs) this.#restartSilences(nowMs);
    for (const [user, { isQuota }] of ended) {
      this.#refusals.delete(user);
      if (isQuota) logger.info({ user }, "a user's writes are no longer being refused for its disk quota");
    }
    if (this.#refusals.size === 0) this.stop();
  }

  /**
   * Returns whether a user no longer counts as rejected, because its write would now fit or it has stopped
   * retrying.
   */
  #hasEnded(user: string, { atMs, bytes }: Refusal, nowMs: number): boolean {
    const { disk, diskQuotas } = this.#options;
    if (nowMs - atMs < holdMsMin) return false;
    return (
      nowMs - atMs >= holdMsMax || (disk().refuses === "nothing" && diskQuotas.freeSpaceOf(user) >= bytes)
    );
  }

  /**
   * Restarts the timers of the silence alarms that rejected writes affect. A device whose messages are
   * rejected is not silent, but only this process knows about the rejections.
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
