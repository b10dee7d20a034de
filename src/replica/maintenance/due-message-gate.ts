/**
 * Postpones messages that the cluster publishes on a timer, such as delayed messages, will messages and
 * alarms, while there is no disk space for them.
 *
 * The state machine publishes these while applying log entries. It must be deterministic, so it cannot check
 * the disk itself. Instead, the leader sets a "no space" flag on every entry that it appends while space is
 * short. Since each entry carries its own flag, there is no on/off state that a restart could leave wrong.
 */

import type { Logger } from "../../base/runtime/logger.ts";
import { markLacksCapacity } from "../../commands/patch-header.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { DUE_BYTES_PER_ENVELOPE_MAX } from "../../state-machine/needs.ts";
import type { DiskStatus } from "../admission/check.ts";
import { diskAcceptsGrowth } from "../admission/disk-checks.ts";

export interface DueMessageGateOptions {
  /**
   * Returns the current state machine. This is a getter because installing a snapshot replaces the instance.
   */
  readonly machine: () => Pick<Machine, "appliedIndex" | "delays" | "sessions" | "nextDueMs" | "schedules">;
  readonly disk: () => DiskStatus;
  readonly isLeader: () => boolean;
  /** Returns the current time on the cluster's replicated clock, which timestamps the Raft log entries. */
  readonly nowMs: () => number;
  readonly logger: Logger;
}

export class DueMessageGate {
  readonly #options: DueMessageGateOptions;
  /**
   * How many log entries the leader has appended without a "no disk space" flag, and has not applied yet.
   * Applying such an entry also publishes any delayed and will messages that are due, so the leader must
   * allow disk space for each.
   */
  #unmarked = 0;
  #appliedIndex = 0;
  #isWaiting = false;

  constructor(options: DueMessageGateOptions) {
    this.#options = options;
  }

  /**
   * Returns the log entry payload for the leader to append. The payload is flagged if disk space is short. The
   * flag tells the state machine not to publish delayed, will or other timed messages with this entry.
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
   * Returns when the state machine's next timer is due, such as a delayed message or a session expiry. Timers
   * that are waiting for disk space are ignored, because log entries proposed to fire them would only fill
   * the disk further.
   */
  nextDueMs(): number {
    const { machine, nowMs, isLeader } = this.#options;
    const dueMs = machine().nextDueMs();
    const isDue = (dueMs !== 0 && dueMs <= nowMs()) || machine().schedules.holdsDelays();
    const isHeld = isDue && isLeader() && !this.#hasFreeSpaceFor(1);
    const otherMs = isHeld ? machine().nextDueMs(false) : dueMs;
    // Log when timed messages, such as wills, start or stop waiting for disk space. `isHeld` means that a
    // timer is due while space is short. But that timer may need no space (`otherMs === dueMs`), as with a
    // session expiry. It then does not show that any message is waiting, so nothing is logged.
    if (!isHeld || otherMs !== dueMs || dueMs === 0) this.#logWaiting(isHeld);
    return otherMs;
  }

  #hasFreeSpaceFor(entries: number): boolean {
    const { machine, disk } = this.#options;
    const { delays, sessions } = machine();
    // Set aside disk space for all pending delayed and will messages. Unlike a client's publish, they cannot
    // be rejected when their time comes.
    const reservedBytes = delays.bytes + sessions.willBytes;
    // Estimate the size of the delayed and will messages that applying the next `entries` log entries could
    // publish. The worst case is twice `DUE_BYTES_PER_ENVELOPE_MAX` per entry, but no more than all pending
    // ones (`reservedBytes`). Half of the worst case is enough here, because the free space check at least
    // doubles this number.
    const pendingBytes = Math.min(entries * DUE_BYTES_PER_ENVELOPE_MAX, reservedBytes / 2);
    return diskAcceptsGrowth(disk(), pendingBytes);
  }

  #logWaiting(isWaiting: boolean): void {
    if (isWaiting === this.#isWaiting) return;
    this.#isWaiting = isWaiting;
    const { logger, isLeader } = this.#options;
    if (isWaiting)
      logger.warn(
        { code: "disk_full" },
        "delayed messages, wills, alarms or ends of presences are due, and wait for free disk space; delete topics, or cancel messages with jangada delayed clear",
      );
    else if (isLeader()) logger.info({}, "no due message waits for free disk space any more");
  }
}
