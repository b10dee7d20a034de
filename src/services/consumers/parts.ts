/**
 * The dependencies of the code that delivers messages to consumers, such as the node's broker, message store
 * and clock.
 */
import type { Identity } from "../../base/access/model.js";
import { limits } from "../../base/limits/limits.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import type { NodeBroker } from "../../replica/broker.js";
import type { Command, JobAcknowledgement, ReportPushCommand } from "../../state-machine/command.js";
import type { CommandResult, Lease, SessionOwner } from "../../state-machine/effects.js";
import type { Machine } from "../../state-machine/machine.js";
import type { ReadableStore, TopicSelection } from "../../store/message-store.js";
import type { FilterSet } from "../../topics/filter-set.js";

export interface ConsumerParts {
  readonly broker: Pick<NodeBroker, "submit" | "eventId" | "head" | "saturated" | "onceDrained" | "state"> & {
    readonly messages: Pick<NodeBroker["messages"], "trimmedThrough">;
  };
  /** The node settings that apply to messages received through a bridge. */
  readonly config: { readonly autoCreate: boolean; readonly payloadBytesMax: number };
  /**
   * Returns the current state machine. This is a function because installing a snapshot replaces the
   * instance.
   */
  readonly machine: () => Machine;
  readonly store: Pick<ReadableStore, "read" | "readRecent" | "lastPosition">;
  readonly selection: (filters: FilterSet) => TopicSelection;
  /**
   * Returns false while this node's store lacks messages that the cluster has. A missing message must not be
   * treated as lost during that time.
   */
  readonly hasMessages: () => boolean;
  /** Returns the memory available for replicated state on the member that has the least left. */
  readonly spareBytes: () => number;
  /**
   * Returns this process's identity in the replicated state. The state uses it to record which process is
   * serving a session or a consumer.
   */
  readonly self: () => SessionOwner;
  readonly isLeader: () => boolean;
  /**
   * A clock whose `nowMs` returns the cluster-wide time that is recorded in Raft log entries, instead of this
   * node's wall-clock time.
   */
  readonly clock: Clock;
  readonly logger: Logger;
}

/** How long the leader waits before it repeats a read or a command that failed. */
export const RETRY_MS = 250;

export function beforeRetry({ clock }: ConsumerParts): Promise<void> {
  return new Promise((resolve) => clock.after(RETRY_MS, resolve));
}

export function submit(
  { broker }: ConsumerParts,
  command: Command,
  identity?: Identity,
): Promise<CommandResult> {
  return new Promise((resolve) => broker.submit(command, resolve, identity));
}

export function ackOf(
  { number, lease }: Pick<Lease, "number" | "lease">,
  outcome: JobAcknowledgement["outcome"],
  reason = "",
): JobAcknowledgement {
  return { job: number, lease, outcome, afterMs: null, reason: sanitizeReason(reason) };
}

export function pushReportOf(
  { number, revision }: { readonly number: number; readonly revision: number },
  endpoint: ReportPushCommand["endpoint"],
  reason: string,
): ReportPushCommand {
  return { kind: "report-push", consumer: number, revision, endpoint, reason: sanitizeReason(reason) };
}

const UNPRINTABLE = /[\p{Cc}\p{Noncharacter_Code_Point}]+/gu;

/**
 * Truncates a failure reason and replaces its unprintable characters. Reasons are stored in dead letter
 * properties, where a strict MQTT client would reject control characters.
 */
export function sanitizeReason(reason: string): string {
  return reason === ""
    ? ""
    : reason.slice(0, limits.reasonLengthMax).toWellFormed().replace(UNPRINTABLE, " ");
}
