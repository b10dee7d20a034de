/** The command of transactions, conditional publishes and patches. Since behaviour 7. */
import type { DelayCommand } from "../delays/commands.js";
import type { PublishCommand } from "../topics/commands.js";

/** The event id of a retained message. A position comes again after a restore, but never under the same tag. */
export interface Version {
  readonly position: number;
  readonly tag: string;
}

/** As `If-Match` and, when negated, `If-None-Match` (RFC 9110, 13.1). */
export interface VersionCondition {
  readonly topic: string;
  /** `null` stands for any version. */
  readonly versions: readonly Version[] | null;
  readonly isNegated: boolean;
}

/** The lease that a receipt names. */
export interface HeldJob {
  readonly tag: string;
  /** Its number. */
  readonly consumer: number;
  readonly job: number;
  readonly lease: number;
}

export type Condition = VersionCondition | HeldJob;

export interface ImmediateWrite extends PublishCommand {
  /** Counted from the log's time, in place of `expiresAtMs`, so that no node's clock can shorten a lock. `null` for none. */
  readonly expirySeconds: number | null;
  /** Unless it is 0, the payload is a merge patch for the retained message, and the result may have so many bytes. */
  readonly patchedBytesMax: number;
}

/** A write has no idempotency key of its own. A patch, or the publish of an MQTT session, is its transaction's only write. */
export type Write = ImmediateWrite | DelayCommand;

/** Takes effect whole or not at all. Its result is `Published`, for the messages that are not delayed. */
export interface TransactionCommand {
  readonly kind: "transaction";
  readonly conditions: readonly Condition[];
  readonly writes: readonly Write[];
  /** These jobs must be held too, and are finished. */
  readonly done: readonly HeldJob[];
  /** The key is led by its scope and a line feed: a topic's name, or nothing. */
  readonly idempotency: PublishCommand["idempotency"];
  /** For grants with `%c`; "" over HTTP. */
  readonly clientId: string;
}

/** By name, because a spread that adds fields takes as long as the rest of a publish. */
export function immediateWrite(
  { kind, topic, messages, autoCreate, publisher, epoch, receipt }: PublishCommand,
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
    publisher,
    epoch,
    receipt,
    expirySeconds,
    patchedBytesMax,
  };
}

export function isPatch(write: Write): boolean {
  return write.kind === "publish" && write.patchedBytesMax > 0;
}
