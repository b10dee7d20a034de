/**
 * Finds room on the disks for what becomes due: delayed messages, wills, alarms, the ends of presences. The machine cannot look at a disk, so
 * the leader marks each entry for which it has none. The mark holds for that entry alone, so none is left over or missing after a restart.
 */

import type { Logger } from "../base/runtime/logger.js";
import { withoutRoom } from "../commands/date.js";
import { ADMISSION_SINCE } from "../state-machine/behaviour.js";
import type { Machine } from "../state-machine/machine.js";
import { DUE_BYTES_PER_ENVELOPE_MAX } from "../state-machine/needs.js";
import type { DiskStatus } from "./admission/check.js";
import { diskTakesGrowth } from "./admission/disk-checks.js";

export interface DueRoomOptions {
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<
    Machine,
    "behaviour" | "appliedIndex" | "delays" | "sessions" | "nextDueMs" | "schedules"
  >;
  readonly disk: () => DiskStatus;
  readonly isLeader: () => boolean;
  /** The log's time. */
  readonly nowMs: () => number;
  readonly logger: Logger;
}

export class DueRoom {
  readonly #options: DueRoomOptions;
  /** Entries without the mark that were not applied at `#appliedIndex`. Each may yet publish its most. */
  #unmarked = 0;
  #appliedIndex = 0;
  #isWaiting = false;

  constructor(options: DueRoomOptions) {
    this.#options = options;
  }

  /** The envelope as the leader appends it. */
  marked(payload: Uint8Array): Uint8Array {
    const { appliedIndex } = this.#options.machine();
    this.#unmarked = Math.max(0, this.#unmarked - (appliedIndex - this.#appliedIndex));
    this.#appliedIndex = appliedIndex;
    if (!this.#hasRoomFor(this.#unmarked + 1)) return withoutRoom(payload);
    this.#unmarked += 1;
    return payload;
  }

  /** `Machine.nextDueMs` without what waits for room, for which ticks would only fill the disk. */
  nextDueMs(): number {
    const { machine, nowMs, isLeader } = this.#options;
    const dueMs = machine().nextDueMs();
    const isDue = (dueMs !== 0 && dueMs <= nowMs()) || machine().schedules.holdsDelays();
    const isHeld = isDue && isLeader() && !this.#hasRoomFor(1);
    const otherMs = isHeld ? machine().nextDueMs(false) : dueMs;
    // The end of a lease or a session needs no room, and tells nothing about the others.
    if (!isHeld || otherMs !== dueMs || dueMs === 0) this.#tell(isHeld);
    return otherMs;
  }

  #hasRoomFor(entries: number): boolean {
    const { machine, disk } = this.#options;
    const { behaviour, delays, sessions } = machine();
    // No command asks for the room of these when their time comes.
    const owedBytes = delays.bytes + sessions.willBytes;
    // A command's bytes count at least twice, for the log and the store. Here the two are the delays and the wills of an entry.
    const pendingBytes = Math.min(entries * DUE_BYTES_PER_ENVELOPE_MAX, owedBytes / 2);
    return behaviour < ADMISSION_SINCE || diskTakesGrowth(disk(), pendingBytes);
  }

  #tell(isWaiting: boolean): void {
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
