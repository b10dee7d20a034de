/**
 * Defines the replicated commands, which are the only way to change the state. Commands are small immutable
 * values, discriminated by `kind`. They are batched in an `Envelope` that identifies their origin, so that a
 * retry is applied only once. Each feature defines its own commands, and the rest of the node imports them
 * from here.
 */
import type { AccessCommand, CommandActor } from "./access/commands.ts";
import type { AlarmCommand } from "./alarms/commands.ts";
import type { ConsumerCommand } from "./consumers/commands.ts";
import type { DelayingCommand } from "./delays/commands.ts";
import type { ImportCommand } from "./imports/commands.ts";
import type { PresenceCommand } from "./presence/commands.ts";
import type { RefusalCommand } from "./refusals/commands.ts";
import type { ReplyCommand } from "./requests/commands.ts";
import type { RetentionCommand } from "./retention/commands.ts";
import type { ChangeSchemasCommand, Violation } from "./schemas/commands.ts";
import type { SessionCommand } from "./sessions/commands.ts";
import type { ShareCommand } from "./shared-subscriptions/commands.ts";
import type { StreamCommand } from "./stream/commands.ts";
import type { TopicCommand } from "./topics/commands.ts";
import type { TransactionCommand } from "./transactions/commands.ts";

export * from "./access/commands.ts";
export * from "./alarms/commands.ts";
export * from "./consumers/commands.ts";
export * from "./delays/commands.ts";
export * from "./imports/commands.ts";
export * from "./presence/commands.ts";
export * from "./refusals/commands.ts";
export * from "./requests/commands.ts";
export * from "./retention/commands.ts";
export * from "./sessions/commands.ts";
export * from "./stream/commands.ts";
export * from "./topics/commands.ts";
export * from "./transactions/commands.ts";

/** What a node adds to a client's command. */
export interface Marks {
  readonly actor?: CommandActor;
  readonly violation?: Violation | undefined;
  /** Set on a write whose publisher cannot be told of a refusal. Added in cluster version 13. */
  readonly cannotBeTold?: true | undefined;
}

export type Command = Marks &
  (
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
    | ImportCommand
    | ShareCommand
    | ChangeSchemasCommand
    | RefusalCommand
  );

/**
 * The fraction by which a leader of release 1.0.0 speeds up the cluster's replicated clock when that clock is
 * behind the wall clock and has to catch up.
 */
export const SLEW = 0.05;

/**
 * The deadline for a batch of commands. Commands that miss it are rejected, because their clients may have
 * given up and continued on another node.
 */
export interface Deadline {
  /**
   * The time after which the batch of commands is rejected instead of applied, on the cluster's replicated
   * clock.
   */
  readonly atMs: number;
  /**
   * Whether to reject this batch of commands if the same node's previous batch timed out. It is set if the
   * previous batch was still pending when this one was created.
   *
   * This keeps a client's messages in order. If message 1 timed out but message 2 succeeded, the client's
   * retry of 1 would be stored after 2.
   */
  readonly follows: boolean;
  /**
   * Whether this batch of commands has waited through a leader change: the proposing node created it before
   * learning of the current Raft leader.
   */
  readonly hasOutlivedLeader?: true;
}

/**
 * A batch of commands that is proposed as one Raft log entry. `origin`, `incarnation` and `sequence` ensure
 * that it is applied exactly once. A node's incarnation increases at each startup, and sequences count from 1
 * within an incarnation. The state machine applies a batch only directly after its predecessor.
 */
export interface Envelope {
  readonly origin: string;
  readonly incarnation: number;
  readonly sequence: number;
  /**
   * When the leader appended this entry to the Raft log. These timestamps drive the cluster's replicated
   * clock, which the state machine never moves backwards.
   */
  readonly timeMs: number;
  /**
   * How far this log entry's timestamp may be behind real time. After an outage, the cluster's clock advances
   * only by the downtime that a majority of voters confirm. If they confirm 50 of a possible 60 seconds, it
   * may be 10 seconds behind (see commands/log-clock.ts).
   *
   * Only entries with a `deadline` have this field.
   */
  readonly lagMs?: number;
  /** The deadline after which the commands are rejected. */
  readonly deadline?: Deadline;
  /**
   * Set by the leader if the cluster's disks were full when it appended this log entry. Timed messages that
   * are due, such as delayed publishes and wills, then wait for a later entry.
   */
  readonly lacksCapacity?: true;
  /**
   * Set if the messages that this log entry stores get a publisher. The choice is in the log, so that nodes
   * with different settings store the same messages.
   */
  readonly recordsPublishers?: true;
  /**
   * The revision of the schemas against which the node checked the commands. It is absent if there never was a schema.
   * Added in cluster version 12.
   */
  readonly schemaRevision?: number;
  readonly commands: readonly Command[];
}
