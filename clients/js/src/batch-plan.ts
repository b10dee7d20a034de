/** Decides which of a topic's waiting publishes are sent next, and in which requests. */

import type { Caller } from "./caller.js";
import {
  BATCH_BYTES_MAX,
  fitsRecord,
  haveSameOptions,
  type RateLimit,
  recordBytes,
} from "./publish-records.js";
import type { Publish } from "./publishing.js";

/**
 * The maximum number of requests that wait for each other because their publishes cannot be batched. Beyond
 * it they are sent concurrently. A program that publishes more than once per round trip would otherwise build
 * a backlog until its calls time out.
 */
export const SERIAL_REQUESTS_MAX = 32;
export const BATCH_MESSAGES_MAX = 1_000;

export interface Waiting {
  readonly publish: Publish;
  readonly timeoutMs: number;
  /** Whether the message must keep its idempotency key, because the caller chose it or it may be stored. */
  readonly keepsKey: boolean;
  readonly caller: Caller;
}

/** Returns whether two messages can share an atomic batch, which has one key and one set of options. */
export function areUniform(one: Waiting, other: Waiting): boolean {
  // After an unknown outcome, a message is retried for as long as its batch, so timeouts must be similar.
  const timeoutsDiffer = one.timeoutMs > 2 * other.timeoutMs || other.timeoutMs > 2 * one.timeoutMs;
  return !(one.keepsKey || other.keepsKey || timeoutsDiffer) && haveSameOptions(one.publish, other.publish);
}

function canShare(one: Waiting, other: Waiting, canSeparate: boolean): boolean {
  return one.caller.batchKey === other.caller.batchKey && (canSeparate || areUniform(one, other));
}

/**
 * Returns how many of the first messages can share a request. A batch uses at most one second of the user's
 * rate limit. A node would accept more, but then reject the user's other publishes for a long time.
 */
export function batchLength(
  messages: readonly Waiting[],
  { publishesPerSecond, bytesPerSecond }: RateLimit,
  canSeparate: boolean,
): number {
  const [first] = messages;
  let bytes = 0;
  const end = messages.findIndex((message, nth) => {
    bytes += recordBytes(message.publish);
    // Always allow two messages, because only the response to a batch reports the current limit.
    if (nth >= 2 && (nth >= (publishesPerSecond || BATCH_MESSAGES_MAX) || bytes > (bytesPerSecond || bytes)))
      return true;
    return (
      bytes > BATCH_BYTES_MAX ||
      !fitsRecord(message.publish) ||
      !canShare(first ?? message, message, canSeparate)
    );
  });
  return end === -1 ? messages.length : Math.max(1, end);
}

/**
 * Returns whether messages need too many requests to be sent one at a time. `undefined` stands for another
 * write between them, which ends a batch.
 */
export function isLongBacklog(messages: readonly (Waiting | undefined)[], canSeparate: boolean): boolean {
  const firstOfRequests = messages.filter((message, nth) => {
    const previous = messages[nth - 1];
    return message !== undefined && (previous === undefined || !canShare(previous, message, canSeparate));
  });
  return firstOfRequests.length > SERIAL_REQUESTS_MAX;
}
