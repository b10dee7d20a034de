/**
 * Estimates the memory, disk space and quota that a delayed publish needs, so that a node can reject one that
 * does not fit. It covers both storing the messages now and publishing them later.
 */

import { OPEN_IDENTITY } from "../../../base/access/model.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Marks } from "../../command.ts";
import type { Failed } from "../../effects.ts";
import type { GrowthRules } from "../../feature.ts";
import { INLINE_BYTES_MAX } from "../../footprint.ts";
import { JITTER_BYTES, type Needs } from "../../needs.ts";
import type { State } from "../../state.ts";
import { NO_TOPIC_ID } from "../../topics/idempotency.ts";
import {
  checkIdempotencyKey,
  checkSharedSubscriptions,
  demandTopic,
  isReceived,
  lastRetained,
} from "../../topics/rules/growth.ts";
import type { IdempotencyRecord } from "../../topics/topic-records.ts";
import type { DelayCommand, RecurCommand } from "../commands.ts";
import { delayCost, delayedTopicCost, SHARED_KEY_COST } from "../costs.ts";
import { bodyLengthOf, type DelayBody, identityLengthOf } from "../delay-records.ts";
import { type PendingPublish, RepeatingPublish } from "../delays.ts";
import { controlledWithKey, senderOf } from "../owners.ts";

export type DelayWithActor = DelayCommand & Marks;

const TOO_FAR: Failed = Object.freeze({
  kind: "failed",
  code: "invalid_request",
  detail: `a message can be delayed by at most ${limits.delayDaysMax} days`,
});
const DAY_MS = 86_400_000;

export const DELAY_GROWTH: GrowthRules<DelayCommand> = { disk: () => "takes", check: checkDelay };

/**
 * Estimates the resources for one run of the repeating publishes that are due. Only disk space is counted,
 * because memory for their topics and retained messages was reserved when they were scheduled.
 */
export const RECUR_GROWTH: GrowthRules<RecurCommand> = {
  disk: () => "takes",
  check({ delays }, { occurrences }, needs) {
    for (const { number } of occurrences) needs.causedBytes += delays.schedules.get(number)?.bodyBytes ?? 0;
  },
};

export function delayBodyOf(command: DelayWithActor): DelayBody {
  const { clientId, sessionNumber, autoCreate, expirySeconds, messages, actor } = command;
  return {
    identity: actor?.identity ?? OPEN_IDENTITY,
    clientId,
    sessionNumber,
    autoCreate,
    expirySeconds,
    messages,
  };
}

/**
 * Returns the stored result for the command's idempotency key, or `undefined` if the key is absent or new.
 */
export function originalDelayResult(
  state: State,
  { topic, idempotency }: DelayCommand,
): IdempotencyRecord | undefined {
  if (idempotency === null) return undefined;
  return state.idempotency.find(NO_TOPIC_ID, `${topic}\n${idempotency.key}`, state.timeMs);
}

export function checkDelay(state: State, command: DelayWithActor, needs: Needs): void {
  if (isReceived(state, command, needs) || originalDelayResult(state, command) !== undefined) return;
  const { topic, key, messages, autoCreate, idempotency, cannotBeTold } = command;
  const { delays } = state;
  const body = delayBodyOf(command);
  const bodyBytes = bodyLengthOf(body);
  // An administrator's publish may replace several. Counting only the first errs on the safe side.
  const [replaced] = controlledWithKey(state, senderOf(command), command);
  const write = {
    topic,
    autoCreate,
    messages,
    cannotBeTold,
    delay: { replaced, bodyBytes, refusal: checkDueTime(state, command) },
  };
  needs.addWrite(write);
  needs.causedBytes += identityLengthOf(body.identity);
  if (idempotency !== null)
    checkIdempotencyKey(state, { ...idempotency, key: `${topic}\n${idempotency.key}` }, needs);
  checkSharedSubscriptions(state, write, state.topics.byName(topic), needs);
  const count = messages.length - (replaced?.count ?? 0);
  const more = bodyBytes - (replaced?.bodyBytes ?? 0);
  // Let a client replace its delayed message with one of about the same size, even if the node is near its
  // limits. Clients keep postponing a delayed alert to show that they are alive. If the replacement were
  // rejected, the alert would be published.
  const isWork = replaced !== undefined && more <= JITTER_BYTES;
  const sharesKey = replaced === undefined && delays.hasKey(topic, key);
  const indexBytes = delays.hasTopic(topic) ? Number(sharesKey) * SHARED_KEY_COST : delayedTopicCost(topic);
  const bytes = memoryOf(command, bodyBytes, replaced) + indexBytes;
  needs.grow(bytes > (isWork ? 2 : 1) * JITTER_BYTES ? "lasting" : "passing", bytes);
  if (autoCreate) demandTopic(state, topic, needs);
  needs.demands.push(
    { pool: "delayed", more: count, used: delays.messages, max: delays.quota.messagesMax },
    { pool: "delayedBytes", more, isWork, used: delays.bytes, max: delays.quota.bytesMax },
  );
}

function checkDueTime({ timeMs, dateMs }: State, { delayMs, atMs }: DelayCommand): Failed | null {
  const nowMs = delayMs > 0 ? timeMs : dateMs;
  // Round the delay down to whole days before comparing it with the limit. The submitting node may add some
  // milliseconds to allow for clock differences, and that must not get the longest allowed delay rejected.
  return Math.floor(Math.max(delayMs, atMs - nowMs) / DAY_MS) > limits.delayDaysMax ? TOO_FAR : null;
}

function memoryOf(command: DelayCommand, bodyBytes: number, replaced: PendingPublish | undefined): number {
  const retains = lastRetained(command.messages) !== undefined;
  const bytes =
    delayCost(command, bodyBytes, retains) + copiesOf(bodyBytes, retains && command.schedule !== undefined);
  if (replaced === undefined) return bytes;
  return (
    bytes -
    replaced.memoryBytes -
    copiesOf(replaced.bodyBytes, replaced.retains && replaced instanceof RepeatingPublish)
  );
}

/**
 * Returns the extra bytes of memory to reserve for copies of a delayed publish's content:
 *
 * - One copy if the content is large, because saving the state to disk copies it (see `chargedBytesOf`).
 * - Two more if the publish repeats and has the retain flag (`hasRetainedCopy`). The content then also exists
 *   as a retained message, which is copied for saving too.
 */
function copiesOf(bodyBytes: number, hasRetainedCopy: boolean): number {
  return bodyBytes * (Number(bodyBytes > INLINE_BYTES_MAX) + 2 * Number(hasRetainedCopy));
}
