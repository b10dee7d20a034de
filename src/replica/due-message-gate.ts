/**
 * Holds back timed messages (delayed messages, will messages, alarms and presence expiries) while there is no
 * disk space for them. The state machine cannot inspect a disk, so the leader flags each log entry for which
 * space is lacking. The flag applies to that entry only, so it cannot be stale or missing after a restart.
 */

import type { Logger } from "../base/runtime/logger.js";
import { markLacksCapacity } from "../commands/patch-header.js";
import { ADMISSION_SINCE } from "../state-machine/cluster-version.js";
import type { Machine } from "../state-machine/machine.js";
import { DUE_BYTES_PER_ENVELOPE_MAX } from "../state-machine/needs.js";
import type { DiskStatus } from "./admission/check.js";
import { diskAcceptsGrowth } from "./admission/disk-checks.js";

export interface DueMessageGateOptions {
  /**
   * Returns the current state machine. This is a getter because installing a snapshot replaces the instance.
   */
  readonly machine: () => Pick<
    Machine,
    "clusterVersion" | "appliedIndex" | "delays" | "sessions" | "nextDueMs" | "schedules"
  >;
  readonly disk: () => DiskStatus;
  readonly isLeader: () => boolean;
  /** Returns the current log time, the cluster-wide time recorded in log entries. */
  readonly nowMs: () => number;
  readonly logger: Logger;
}

export class DueMessageGate {
  readonly #options: DueMessageGateOptions;
  /**
   * The number of entries appended without the no-space flag that were not yet applied at `#appliedIndex`.
   * Each may still publish the maximum amount of due messages.
   */
  #unmarked = 0;
  #appliedIndex = 0;
  #isWaiting = false;

  constructor(options: DueMessageGateOptions) {
    this.#options = options;
  }

  /**
   * Returns the payload for the leader to append, flagged if there is no disk space to publish due messages.
   */
  marked(payload: Uint8Array): Uint8Array {
    const { appliedIndex } = this.#options.machine();
    this.#unmarked = Math.max(0, this.#unmarked - (appliedIndex - this.#appliedIndex));
    this.#appliedIndex = appliedIndex;
    if (!this.#hasFreeSpaceFor(this.#unmarked + 1)) return markLacksCapacity(payload);
    this.#unmarked += 1;
    return payload;
  }

  /**
   * Returns the time at which something is next due, like `Machine.nextDueMs`, but ignores work that is
   * waiting for disk space. Submitting ticks for that work would only fill the disk further.
   */
  nextDueMs(): number {
    const { machine, nowMs, isLeader } = this.#options;
    const dueMs = machine().nextDueMs();
    const isDue = (dueMs !== 0 && dueMs <= nowMs()) || machine().schedules.holdsDelays();
    const isHeld = isDue && isLeader() && !this.#hasFreeSpaceFor(1);
    const otherMs = isHeld ? machine().nextDueMs(false) : dueMs;
    // Do not report waiting for disk space if the due item needs none, such as an expiring lease or session.
    // It says nothing about whether other items are waiting.
    if (!isHeld || otherMs !== dueMs || dueMs === 0) this.#logWaiting(isHeld);
    return otherMs;
  }

  #hasFreeSpaceFor(entries: number): boolean {
    const { machine, disk } = this.#options;
    const { clusterVersion, delays, sessions } = machine();
    // Count delayed and will messages, because no admission check runs when they are published.
    const reservedBytes = delays.bytes + sessions.willBytes;
    // Halve the total, because `diskAcceptsGrowth` counts its argument at least twice (for the log and the
    // store). Here that factor covers an entry's delayed messages plus its will messages.
    const pendingBytes = Math.min(entries * DUE_BYTES_PER_ENVELOPE_MAX, reservedBytes / 2);
    return clusterVersion < ADMISSION_SINCE || diskAcceptsGrowth(disk(), pendingBytes);
  }

  #logWaiting(isWaiting: boolean): void {
    if (isWaiting === this.#isWaiting) return;
    this.#isWaiting = isWaiting;
    const { logger, isLeader } = this.#options;
    if (isWaiting)
      logger.warn(
        { code: "disk_full" },
        "delayed messages, wills, alarms or ends of presences are due, and wait for room on the disk; delete topics, or cancel messages with jangada delayed clear",
      );
    else if (isLeader()) logger.info({}, "nothing that is due waits for room any more");
  }
}
