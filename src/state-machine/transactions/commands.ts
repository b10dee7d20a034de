/** Defines the transaction command, which also implements conditional publishes and JSON merge patches. */
import type { DelayCommand } from "../delays/commands.ts";
import type { PublishCommand } from "../topics/commands.ts";

/**
 * The version of a retained message, for conditional publishes. It consists of the message's position in the
 * stream and a tag that identifies the stream. Restoring a backup can reuse positions, but changes the tag.
 */
export interface RetainedVersion {
  readonly position: number;
  readonly tag: string;
}

/**
 * A precondition on the version of a topic's retained message. It works like `If-Match` or, when negated,
 * `If-None-Match` (RFC 9110, 13.1).
 */
export interface VersionCondition {
  readonly topic: string;
  /** The versions that match, or `null` to match any existing retained message. */
  readonly versions: readonly RetainedVersion[] | null;
  readonly isNegated: boolean;
}

/** Identifies a worker's lease on a consumer job, as encoded in the job's receipt. */
export interface HeldJob {
  readonly tag: string;
  /** The number that identifies the consumer. */
  readonly consumer: number;
  readonly job: number;
  readonly lease: number;
}

export type TransactionCondition = VersionCondition | HeldJob;

export interface ImmediateWrite extends PublishCommand {
  /**
   * The message expiry interval, or `null` for none. It overrides `expiresAtMs`. It is measured on the
   * cluster's replicated clock, so that one node's wrong clock cannot expire a message early that a client
   * uses as a lock.
   */
  readonly expirySeconds: number | null;
  /**
   * The maximum size of the patched message if the payload is a JSON merge patch for the retained message, or
   * 0 for an ordinary publish.
   */
  readonly patchedBytesMax: number;
}

/**
 * One publish within a transaction, either immediate or delayed. Only the transaction as a whole can have an
 * idempotency key. A transaction that contains a JSON merge patch, or a publish from an MQTT session, may
 * contain no other publish.
 */
export type Write = ImmediateWrite | DelayCommand;

/**
 * Applies several writes atomically if all conditions hold. The result is `Published`, and covers the
 * messages that are not delayed.
 */
export interface TransactionCommand {
  readonly kind: "transaction";
  readonly conditions: readonly TransactionCondition[];
  readonly writes: readonly Write[];
  /**
   * The work-queue jobs that the transaction acknowledges as done. The transaction fails if the worker has
   * lost its lease on any of them.
   */
  readonly done: readonly HeldJob[];
  /**
   * The transaction's idempotency key. The key is stored as `<topic>\n<key>` if it is scoped to one topic,
   * and as `\n<key>` otherwise.
   */
  readonly idempotency: PublishCommand["idempotency"];
  /** The MQTT client id, for grants that contain `%c`, or "" over HTTP. */
  readonly clientId: string;
}

/**
 * Builds a transaction's write from a publish. It copies the fields by name, because an object spread that
 * adds fields takes as long as the rest of a publish.
 */
export function immediateWrite(
  { kind, topic, messages, autoCreate, sessionNumber, epoch, receipt }: PublishCommand,
  expirySeconds: number | null,
  patchedBytesMax = 0,
): ImmediateWrite {
  const idempotency = null;
  return {
    kind,
    topic,
    messages,
    autoCreate,
    idempotency,
    sessionNumber,
    epoch,
    receipt,
    expirySeconds,
    patchedBytesMax,
  };
}

export function isPatch(write: Write): boolean {
  return write.kind === "publish" && write.patchedBytesMax > 0;
}
