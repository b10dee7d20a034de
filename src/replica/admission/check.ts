/** The signature of an admission check, and the types of its inputs. */
import type { Identity } from "../../base/access/model.ts";
import type { ErrorCode } from "../../base/errors.ts";
import type { MemoryUse } from "../../base/limits/limits.ts";
import type { Command } from "../../state-machine/command.ts";
import type { Failed } from "../../state-machine/effects.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { Needs } from "../../state-machine/needs.ts";
import type { Ledger, Reservation } from "./ledger.ts";
import type { MemoryWatch } from "./memory-watch.ts";
import type { Evictor, Shortage } from "./pending-evictions.ts";

/**
 * The free space status of a member's disk. An edge uses the status of the member that it is connected to.
 */
export interface DiskStatus {
  /**
   * Which commands are rejected for lack of disk space: none, those that add data ("growth"), or all except
   * those that free space ("all").
   */
  readonly refuses: "nothing" | "growth" | "all";
  /**
   * Whether the member has stopped accepting log entries. Even commands that free space are then rejected.
   */
  readonly isPaused: boolean;
  /** How many bytes of free disk space this process's uncommitted commands may take in total. */
  readonly spareBytes: number;
}

/** The remaining disk space, in total and per user. `DiskQuotas` implements this. */
interface DiskQuotaSource {
  readonly freeSpace: { readonly spareBytes: number } | undefined;
  freeSpaceOf(user: string, marginRatio?: number): number;
}

/** The resource usage and limits of this process, which admission checks read. */
export interface Resources {
  /**
   * Returns the current state machine. This is a getter because installing a snapshot replaces the instance.
   */
  readonly machine: () => Machine;
  readonly ledger: Ledger;
  readonly memory: MemoryWatch;
  readonly diskQuotas: DiskQuotaSource;
  readonly disk: () => DiskStatus;
  /**
   * Returns the reason why the command cannot be submitted now, such as a missing leader, or `null` if it
   * can.
   */
  readonly unavailability: (command: Command) => ErrorCode | null;
  /**
   * Returns how long a request may have waited unread in its socket while the process was stalled. See
   * `StallSensor.unreadMs`.
   */
  readonly unreadMs: () => number;
  readonly fullSignal: { refused(candidate: Candidate): void };
  readonly topicsMax: number;
  readonly evictor?: Evictor;
  readonly queueLimits: { readonly submitBytesMax: number; readonly submitCommandsMax: number };
}

/** A command that is being checked for admission, with its user and resource needs. */
export interface Candidate {
  readonly command: Command;
  readonly identity: Identity | undefined;
  /** The user whose quota the command counts against, or "" for unauthenticated clients. */
  readonly user: string;
  readonly needs: Needs;
  /** The resources that the command will hold while in flight. Each check that passes fills in its part. */
  readonly reservation: Reservation;
  /** What the command lacks. A check that fails sets it if evicting idle topics would help. */
  shortage?: Shortage | undefined;
  /** The member whose memory is full, if that is why the command failed its check. */
  fullMember?: MemoryUse | undefined;
}

/**
 * Checks whether a command may be proposed to Raft. Returns the failure, or `null` if it passes. A check must
 * reserve nothing in `resources`, so that nothing needs undoing if a later check fails.
 */
export type Check = (candidate: Candidate, resources: Resources) => Failed | null;
