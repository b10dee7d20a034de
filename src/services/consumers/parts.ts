/**
 * The dependencies of the code that delivers messages to consumers, such as the node's broker, message store
 * and clock.
 */
import { limits } from "../../base/limits/limits.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { JobAcknowledgement, ReportPushCommand } from "../../state-machine/command.ts";
import type { Lease, SessionOwner } from "../../state-machine/effects.ts";
import { type QueueParts, RETRY_MS } from "../queues/parts.ts";

export interface ConsumerParts extends QueueParts {
  readonly broker: QueueParts["broker"] & Pick<NodeBroker, "head" | "writes">;
  /** The node settings that apply to messages received through a bridge. */
  readonly config: { readonly autoCreate: boolean; readonly payloadBytesMax: number };
  /**
   * Returns this process's identity in the replicated state. The state uses it to record which process is
   * serving a session or a consumer.
   */
  readonly self: () => SessionOwner;
}

export function beforeRetry({ clock }: ConsumerParts): Promise<void> {
  return new Promise((resolve) => clock.after(RETRY_MS, resolve));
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
