/** Estimates, for admission control, the resources that a transaction needs, as the sum over its writes. */

import { isReplyTopic } from "../../../base/topic-names/topic-name.ts";
import type { Marks } from "../../command.ts";
import { checkDelay } from "../../delays/rules/growth.ts";
import type { GrowthRules } from "../../feature.ts";
import { textCost } from "../../footprint.ts";
import { bodyBytes } from "../../message.ts";
import { JITTER_BYTES, type Needs } from "../../needs.ts";
import type { State } from "../../state.ts";
import { NO_TOPIC_ID } from "../../topics/idempotency.ts";
import {
  checkIdempotencyKey,
  checkSharedSubscriptions,
  checkWrite,
  demandRetainedBytes,
  isReceived,
  PUBLISH_GROWTH,
} from "../../topics/rules/growth.ts";
import type { IdempotencyRecord } from "../../topics/topic-records.ts";
import { type ImmediateWrite, isPatch, type TransactionCommand, type Write } from "../commands.ts";

export type TransactionWithActor = TransactionCommand & Marks;

/**
 * The maximum bytes per publish that are stored with a transaction's idempotency key. They hold the publish's
 * offset or due time, so that a retry gets the same response.
 */
const PLACE_BYTES_MAX = 16;

export const TRANSACTION_GROWTH: GrowthRules<TransactionCommand> = {
  disk: ({ writes }) =>
    writes.some((write) => write.kind !== "publish" || PUBLISH_GROWTH.disk(write) === "takes")
      ? "takes"
      : "none",
  check: checkTransaction,
};

/**
 * Returns whether a write is a reply to a request. A reply is not stored, so it needs no space and gets no
 * stream position.
 */
export function isReply(write: Write): boolean {
  return write.kind === "publish" && !isPatch(write) && isReplyTopic(write.topic);
}

/**
 * Returns the stored result for the transaction's idempotency key, or `undefined` if the key is absent or
 * new.
 */
export function originalTransactionResult(
  state: State,
  { idempotency }: TransactionCommand,
): IdempotencyRecord | undefined {
  return idempotency === null
    ? undefined
    : state.idempotency.find(NO_TOPIC_ID, idempotency.key, state.timeMs);
}

function checkTransaction(state: State, command: TransactionWithActor, needs: Needs): void {
  const { writes, idempotency } = command;
  const [first] = writes;
  needs.hasParts = true;
  if (first?.kind === "publish" && isReceived(state, first, needs)) return;
  if (originalTransactionResult(state, command) !== undefined) return;
  if (idempotency !== null) {
    checkIdempotencyKey(state, idempotency, needs);
    if (writes.length > 1) needs.grow("passing", PLACE_BYTES_MAX * writes.length);
  }
  checkWrites(
    state,
    writes.filter((write) => !isReply(write)),
    command,
    needs,
  );
}

/**
 * Adds to `needs` the memory and other resources that a transaction's publishes would use. The caller must
 * first filter out replies to requests, which are not stored.
 */
export function checkWrites(
  state: State,
  writes: readonly Write[],
  { actor, cannotBeTold }: Marks,
  needs: Needs,
): void {
  needs.hasParts = true;
  const keys = new Set<string>();
  for (const write of writes) {
    if (write.kind === "publish") {
      (isPatch(write) ? checkPatch : checkWrite)(
        state,
        cannotBeTold ? { ...write, cannotBeTold } : write,
        needs,
      );
      continue;
    }
    const { topic, key } = write;
    checkDelay(state, { ...write, receipt: null, idempotency: null, ...(actor && { actor }) }, needs);
    if (keys.has(`${topic}\n${key}`)) {
      const detail = `${JSON.stringify(topic)}: two delayed messages have the key ${JSON.stringify(key)}, so the second would replace the first; give each its own key, or none`;
      needs.contradiction ??= { kind: "failed", code: "invalid_request", detail };
    }
    keys.add(`${topic}\n${key}`);
  }
}

/**
 * Adds to `needs` the memory and disk space for applying a JSON merge patch to a retained message. The
 * retained message grows by at most the patch's length, but the whole result is written to disk as a new
 * message.
 */
function checkPatch(state: State, write: ImmediateWrite, needs: Needs): void {
  const { topics, retained, timeMs } = state;
  const topic = topics.byName(write.topic);
  if (topic === undefined || !retained.has(topic.id, timeMs)) {
    checkWrite(state, write, needs);
    return;
  }
  needs.addWrite(write);
  checkSharedSubscriptions(state, write, topic, needs);
  for (const message of write.messages) {
    const more = bodyBytes(message);
    needs.causedBytes += retained.bytesOf(topic.id);
    // The patch can enlarge the retained message by up to `more` bytes. Reserve twice that much memory,
    // because saving a large message to disk makes a temporary copy of it. See `chargedBytesOf`.
    needs.grow(more > JITTER_BYTES ? "lasting" : "passing", 2 * more + textCost(message.contentType));
    demandRetainedBytes(retained, more, true, needs);
  }
}
