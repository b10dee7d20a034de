/**
 * Tracks whether this process is rejecting writes because the disk is full or a user has reached its disk
 * quota. Logs, metrics and the status overview report this. Features can observe the rejections too, see
 * `Feature.observeRefusals`.
 */

import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Command } from "../../state-machine/command.ts";
import type { RefusalObserver } from "../../state-machine/feature.ts";
import { FEATURES } from "../../state-machine/features.ts";
import type { Candidate, Resources } from "./check.ts";
import { storedBytesOf } from "./disk-checks.ts";
import { THRESHOLDS } from "./thresholds.ts";

const { periodMs, holdMsMin, holdMsMax, usersMax } = THRESHOLDS.fullSignal;

export interface FullSignalOptions extends Pick<Resources, "machine" | "disk" | "diskQuotas"> {
  readonly clock: Clock;
  readonly logger: Logger;
  readonly submit: (command: Command) => void;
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
}

export class FullSignal {
  readonly #options: FullSignalOptions;
  readonly #refusals = new Map<string, Refusal>();
  readonly #observers: readonly RefusalObserver[];
  #cancelTimer: Cancel | null = null;

  constructor(options: FullSignalOptions) {
    this.#options = options;
    this.#observers = FEATURES.flatMap((it) => it.observeRefusals?.(options.machine, options.submit) ?? []);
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
    const refusal = known ?? { atMs: 0, bytes: 0, isQuota: false };
    this.#refusals.set(user, refusal);
    refusal.atMs = clock.monotonicMs();
    refusal.bytes = storedBytesOf(needs);
    for (const observer of this.#observers) observer.refused(user, needs);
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

  #review(): void {
    const { clock, logger } = this.#options;
    const nowMs = clock.monotonicMs();
    const ended = [...this.#refusals].filter(([user, refusal]) => this.#hasEnded(user, refusal, nowMs));
    const recovered = ended.map(([user]) => user);
    for (const observer of this.#observers) observer.review(nowMs, recovered);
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
}
