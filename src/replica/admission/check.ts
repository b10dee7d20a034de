/** The form that every admission check has, and what a check may read. */
import type { Login } from "../../base/access/model.js";
import type { ErrorCode } from "../../base/errors.js";
import type { Command } from "../../state-machine/command.js";
import type { Failed } from "../../state-machine/effects.js";
import type { Machine } from "../../state-machine/machine.js";
import type { Needs } from "../../state-machine/needs.js";
import type { Ledger, Reservation } from "./ledger.js";
import type { MemoryWatch } from "./memory-watch.js";

/** A member's disk, or for an edge that of its member. */
export interface DiskStatus {
  /** The commands that are refused: those that add data, or all that free none. */
  readonly refuses: "nothing" | "growth" | "all";
  /** The member takes no entries, so even commands that free space are refused. */
  readonly isPaused: boolean;
  /** The space for this process's commands in flight. */
  readonly spareBytes: number;
}

/** The disk space that is left in all and for each user. `DiskShares` computes it. */
interface DiskQuotas {
  readonly room: { readonly spareBytes: number } | undefined;
  roomOf(user: string, marginRatio?: number): number;
}

/** The measurements and limits of this process. */
export interface Resources {
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Machine;
  readonly ledger: Ledger;
  readonly memory: MemoryWatch;
  readonly diskShares: DiskQuotas;
  readonly disk: () => DiskStatus;
  /** Why the process cannot submit the command now, such as a missing leader; otherwise `null`. */
  readonly unavailability: (command: Command) => ErrorCode | null;
  /** See `StallSensor.unreadMs`. */
  readonly unreadMs: () => number;
  readonly fullSignal: { refused(candidate: Candidate): void };
  readonly topicsMax: number;
  readonly queueLimits: { readonly submitBytesMax: number; readonly submitCommandsMax: number };
}

/** A command that asks for admission. */
export interface Candidate {
  readonly command: Command;
  readonly login: Login | undefined;
  /** The user to whom the command counts; "" for clients without credentials. */
  readonly user: string;
  readonly needs: Needs;
  /** A check that passes notes here what the command will hold. */
  readonly reservation: Reservation;
}

/** Returns the refusal, or `null` to pass. No check changes the ledger, so a refusal has nothing to undo. */
export type Check = (candidate: Candidate, resources: Resources) => Failed | null;
