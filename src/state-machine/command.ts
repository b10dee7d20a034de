/**
 * The replicated commands: the only things that change state. Small frozen values, one discriminating field. They travel in
 * an envelope that names their origin, so that a retry is applied once. Each feature of the state machine defines its own, and the
 * rest of the node imports them from here.
 */
import type { AccessCommand, Actor } from "./access/commands.js";
import type { AlarmCommand } from "./alarms/commands.js";
import type { ConsumerCommand } from "./consumers/commands.js";
import type { DelayingCommand } from "./delays/commands.js";
import type { PresenceCommand } from "./presence/commands.js";
import type { ReplyCommand } from "./requests/commands.js";
import type { RetentionCommand } from "./retention/commands.js";
import type { SessionCommand } from "./sessions/commands.js";
import type { StreamCommand } from "./stream/commands.js";
import type { TopicCommand } from "./topics/commands.js";
import type { TransactionCommand } from "./transactions/commands.js";

export * from "./access/commands.js";
export * from "./alarms/commands.js";
export * from "./consumers/commands.js";
export * from "./delays/commands.js";
export * from "./presence/commands.js";
export * from "./requests/commands.js";
export * from "./retention/commands.js";
export * from "./sessions/commands.js";
export * from "./stream/commands.js";
export * from "./topics/commands.js";
export * from "./transactions/commands.js";

export type Command = { readonly actor?: Actor } & (
  | StreamCommand
  | TopicCommand
  | SessionCommand
  | AccessCommand
  | DelayingCommand
  | ConsumerCommand
  | PresenceCommand
  | RetentionCommand
  | ReplyCommand
  | TransactionCommand
  | AlarmCommand
);

/** The fraction by which a leader of release 1.0.0 speeds up the log's time while that has a lag. */
export const SLEW = 0.05;

/** The commands of a late envelope are refused, because their senders may have given up and gone on elsewhere. */
export interface Deadline {
  /** By the log's time. */
  readonly atMs: number;
  /** Callers still waited for the envelope before. If that one is late, so is this, or their later commands would come first. */
  readonly follows: boolean;
  /** It was made before its node found the present leader. */
  readonly hasOutlivedLeader?: true;
}

/**
 * One proposal. `origin`, `incarnation` and `sequence` make it exactly-once: a node's incarnation grows at each start, its
 * sequences are 1, 2, 3, ... within one; the machine applies a sequence only right after its predecessor.
 */
export interface Envelope {
  readonly origin: string;
  readonly incarnation: number;
  readonly sequence: number;
  /** The log's time when the leader appended it; the machine never lets time move backwards. */
  readonly timeMs: number;
  /** How much downtime may be missing from the date (commands/log-clock.ts). Comes with a deadline. */
  readonly lagMs?: number;
  /** Since behaviour 7. */
  readonly deadline?: Deadline;
  /** The leader had no room on the disks for messages that are due, so they wait for a later entry. Since behaviour 8. */
  readonly lacksRoom?: true;
  readonly commands: readonly Command[];
}
