/** Decides how many of a topic's waiting publishes go into the next request. */

import { isUnloading, keepaliveBudget } from "../browser/page-unload.ts";
import type { Write } from "../writes/write.ts";
import {
  BATCH_BYTES_MAX,
  fitsRecord,
  haveSameOptions,
  type RateLimit,
  recordBytes,
  separateLineBytes,
} from "./publish-records.ts";
import type { Publish } from "./publishing.ts";

export const BATCH_MESSAGES_MAX = 1_000;

export interface Waiting {
  readonly write: Write;
  readonly publish: Publish;
  /** Whether the caller chose the idempotency key. */
  readonly hasCallersKey: boolean;
  /** Whether a request with the message's own idempotency key may have stored it. */
  readonly hasUsedKey: boolean;
  /** Set if the message was in an atomic batch that had to be split. Its parts must be atomic too. */
  readonly split?: object | undefined;
}

/** Returns whether two messages can share an atomic batch, which has one key and one set of options. */
export function areUniform(one: Waiting, other: Waiting): boolean {
  if (one.hasCallersKey || one.hasUsedKey || other.hasCallersKey || other.hasUsedKey) return false;
  // After an unknown outcome, a message is retried for as long as its batch, so timeouts must be similar.
  const oneMs = one.write.timeoutMs;
  const otherMs = other.write.timeoutMs;
  return oneMs <= 2 * otherMs && otherMs <= 2 * oneMs && haveSameOptions(one.publish, other.publish);
}

/** Returns whether two writes can be sent with one token. A page that is being left needs only the same user. */
export function canShareCredentials({ author }: Write, other: Write): boolean {
  return author.hasSameToken(other.author) || (isUnloading() && author.hasSameName(other.author));
}

function canShare(one: Waiting, other: Waiting): boolean {
  return canShareCredentials(one.write, other.write) && (one.split === undefined || areUniform(one, other));
}

/**
 * Returns how many of the first messages can share a request. A batch uses at most one second of the user's
 * rate limit. A node would accept more, but then reject the user's other publishes for a long time.
 */
export function batchLength(
  messages: readonly Waiting[],
  { publishesPerSecond, bytesPerSecond }: RateLimit,
): number {
  const [first] = messages;
  let bytes = 0;
  const end = messages.findIndex((message, nth) => {
    bytes += recordBytes(message.publish);
    // Always allow two messages, because only the response to a batch reports the current limit.
    if (nth >= 2 && (nth >= (publishesPerSecond || BATCH_MESSAGES_MAX) || bytes > (bytesPerSecond || bytes)))
      return true;
    return bytes > BATCH_BYTES_MAX || !fitsRecord(message.publish) || !canShare(first ?? message, message);
  });
  const length = end === -1 ? messages.length : end;
  return Math.max(
    1,
    isUnloading() ? keepaliveBudget.countFitting(messages.slice(0, length).map(sizesOf)) : length,
  );
}

function sizesOf({ write, publish }: Waiting): readonly [Write, number] {
  return [write, separateLineBytes(publish)];
}
