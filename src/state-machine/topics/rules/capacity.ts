/**
 * Checks a command's writes against the cluster-wide limits and retention budgets. The functions that store
 * the writes afterwards cannot fail, so a command with many writes is never applied in part.
 */
import { ERROR_CODES } from "../../../base/errors.ts";
import type { Failed } from "../../effects.ts";
import { bodyBytes } from "../../message.ts";
import type { Needs, TopicWrite } from "../../needs.ts";
import { retentionRefusal } from "../../retention/rules/budgets.ts";
import type { State } from "../../state.ts";
import { lastRetained } from "./growth.ts";
import { isValidName, topicsFit } from "./topic-commands.ts";

/**
 * Returns an error if a command writes to a topic whose retention rule has reached its byte limit and rejects
 * publishes, or whose consumer has a full backlog. Otherwise it returns `null`. It changes no state, so a node
 * may call it before proposing the command.
 */
export function checkRetentionBudgets(state: State, needs: Needs): Failed | null {
  for (const write of needs.writes) {
    const refusal = retentionRefusal(state, write);
    if (refusal !== null) return named(refusal, write, needs);
  }
  return null;
}

/**
 * Returns an error if the writes are invalid or exceed a limit, and otherwise `null`. Call it only while
 * applying a command, because it deletes expired retained messages to free space.
 */
export function checkCapacity(state: State, needs: Needs): Failed | null {
  const { topics } = state;
  let missing: Set<string> | null = null;
  for (const write of needs.writes) {
    const isMissing = topics.byName(write.topic) === undefined;
    const ofTopic = isMissing ? checkTopicCreation(state, write) : null;
    const ofDelay = write.delay?.refusal ?? null;
    // Choose the error to return if both the topic and the due time are invalid. A transaction gets the
    // topic's error, and a single delayed publish gets the due time's. Do not change this: nodes that run
    // earlier releases must compute the same result.
    const refusal =
      (needs.hasParts ? (ofTopic ?? ofDelay) : (ofDelay ?? ofTopic)) ?? retentionRefusal(state, write);
    if (refusal !== null) return named(refusal, write, needs);
    if (isMissing) missing = (missing ?? new Set<string>()).add(write.topic);
  }
  if (missing !== null && !topicsFit(state, [...missing])) return { kind: "failed", code: "too_many_topics" };
  if (!delaysFit(state, needs)) return { kind: "failed", code: "delayed_full" };
  return retainedFit(state, needs) ? null : { kind: "failed", code: "retained_full" };
}

function named(refusal: Failed, { topic }: TopicWrite, { hasParts }: Needs): Failed {
  if (!hasParts) return refusal;
  return { ...refusal, detail: `${JSON.stringify(topic)}: ${refusal.detail ?? ERROR_CODES[refusal.code]}` };
}

function checkTopicCreation(state: State, { topic, autoCreate }: TopicWrite): Failed | null {
  const isValid = isValidName(state, topic) || state.hooks.allowsTopic.some((allows) => allows(state, topic));
  if (!isValid) return { kind: "failed", code: "invalid_topic" };
  if (!autoCreate) return { kind: "failed", code: "topic_not_found" };
  return topicsFit(state, [topic]) ? null : { kind: "failed", code: "too_many_topics" };
}

/**
 * Returns whether a command's delayed publishes fit within the cluster's limits on delayed messages. If one
 * of them replaces a larger pending publish, the freed space is not counted as available to the others. They
 * therefore fit in whatever order they are stored.
 */
function delaysFit({ delays }: State, { writes }: Needs): boolean {
  let count = 0;
  let bytes = 0;
  let onlyReplaces = true;
  for (const { messages, delay } of writes) {
    if (delay === undefined) continue;
    const { replaced } = delay;
    count += Math.max(0, messages.length - (replaced?.count ?? 0));
    bytes += Math.max(0, delay.bodyBytes - (replaced?.bodyBytes ?? 0));
    onlyReplaces &&= replaced !== undefined;
  }
  // Will messages that could not be published at once are queued as delayed publishes. Subtract them from the
  // message count, so that a mass disconnect of devices does not use up the limit on delayed messages. Their
  // bytes still count.
  return count + bytes === 0 || delays.hasCapacity(count - delays.wills.size, bytes, onlyReplaces);
}

function retainedFit({ topics, retained, timeMs }: State, { writes, hasParts }: Needs): boolean {
  const more = { messages: 0, bytes: 0 };
  for (const { topic, messages, delay } of writes) {
    const message = delay === undefined ? lastRetained(messages) : undefined;
    if (message === undefined || message.payload.byteLength === 0) continue;
    const id = topics.byName(topic)?.id;
    // A command that is not a transaction (`hasParts` is false) sets at most one retained message, so there
    // is nothing to add up. Unlike the code below, this check deducts the size of the message being replaced
    // even if that message has expired.
    if (!hasParts) return retained.ensureCapacity(id, message, timeMs);
    const presentBytes = id !== undefined && retained.has(id, timeMs) ? retained.bytesOf(id) : 0;
    if (presentBytes === 0) more.messages += 1;
    more.bytes += Math.max(0, bodyBytes(message) - presentBytes);
  }
  return more.bytes === 0 || retained.ensureCapacityFor(more, timeMs);
}
