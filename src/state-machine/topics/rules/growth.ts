/** Estimates, for admission control, the resources that publishes and new topics need. */

import { topicPoolOf } from "../../../base/topic-names/topic-pool.ts";
import type { GrowthRules } from "../../feature.ts";
import { keyCost, newTopicCost, publisherCost } from "../../footprint.ts";
import type { OutgoingMessage } from "../../message.ts";
import { bodyBytes } from "../../message.ts";
import { JITTER_BYTES, type Needs, type TopicWrite } from "../../needs.ts";
import { PUBLISHERS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import type { CreateTopicCommand, PublishCommand } from "../commands.ts";
import type { Topic } from "../topics.ts";
import { type Attributed, publisherOfCommand } from "./command-publisher.ts";

export const PUBLISH_GROWTH: GrowthRules<PublishCommand> = {
  // Allow an empty retained message on a full disk, because it deletes the stored one (MQTT 5.0, 3.3.1.3).
  disk: ({ messages }) =>
    messages.some(({ retain, payload }) => !retain || payload.byteLength > 0) ? "takes" : "none",
  check: checkPublish,
};

export const CREATE_TOPIC_GROWTH: GrowthRules<CreateTopicCommand> = {
  disk: () => "takes",
  check: (state, { topic }, needs) => checkWrite(state, { topic, autoCreate: true, messages: [] }, needs),
};

/**
 * Returns the last message with the retain flag, the only one in a batch that can become the topic's retained
 * message.
 */
export function lastRetained(messages: readonly OutgoingMessage[]): OutgoingMessage | undefined {
  for (let i = messages.length - 1; i >= 0; i -= 1) {
    const message = messages[i];
    if (message?.retain) return message;
  }
  return undefined;
}

/**
 * Adds to `needs` the memory and other resources that a publish would use, so that they can be checked
 * against the limits. It runs for every publish, so the common case costs only a lookup.
 */
export function checkPublish(state: State, command: PublishCommand, needs: Needs): void {
  const { idempotency } = command;
  if (isReceived(state, command, needs)) return;
  if (idempotency !== null) {
    const topic = state.topics.byName(command.topic);
    if (topic !== undefined && state.idempotency.find(topic.id, idempotency.key, state.timeMs)) return;
    checkIdempotencyKey(state, idempotency, needs);
  }
  checkWrite(state, command, needs);
}

/**
 * Returns whether a QoS 2 publish is a duplicate, because its session already holds the packet identifier.
 */
export function isReceived(
  { sessions }: State,
  { sessionNumber, receipt }: Pick<PublishCommand, "sessionNumber" | "receipt">,
  needs: Needs,
): boolean {
  if (receipt === null) return false;
  needs.mayBeRepeat = true;
  return sessions.byNumber(sessionNumber)?.incoming.has(receipt.packetId) === true;
}

/**
 * Adds the memory for a new idempotency key to `needs`, the total resources that a command requires. Adds
 * nothing if the table of keys is full, because the new key then replaces an old one.
 */
export function checkIdempotencyKey(
  { idempotency }: State,
  key: Parameters<typeof keyCost>[0],
  needs: Needs,
): void {
  needs.mayBeRepeat = true;
  if (!idempotency.isFull) needs.grow("passing", keyCost(key));
}

/**
 * Adds to `needs` the resources that an immediate publish to one topic would use, such as the memory for a
 * new topic or a larger retained message.
 */
export function checkWrite(state: State, write: TopicWrite | (TopicWrite & Attributed), needs: Needs): void {
  const { topic: name, messages } = write;
  needs.addWrite(write);
  const topic = state.topics.byName(name);
  if (topic === undefined) {
    if (!write.autoCreate) return;
    needs.grow("lasting", newTopicCost(name));
    demandTopic(state, name, needs);
  }
  checkSharedSubscriptions(state, write, topic, needs);
  const retained = lastRetained(messages);
  if (retained === undefined) return;
  const presentBytes = state.retained.bytesOf(topic?.id ?? 0);
  // Count the publisher only for a topic's first retained message. A later one replaces a publisher of about
  // the same size, and a node that is short of memory must keep accepting a device's status updates.
  const isFirst = presentBytes === 0 && retained.payload.byteLength > 0;
  const bytes =
    state.retained.growthBy(topic?.id, name, retained) + (isFirst ? expectedPublisherCost(state, write) : 0);
  // Check whether the new retained message is more than `JITTER_BYTES` longer than the old one. Even a node
  // that is short of memory accepts smaller growth, because a device's status updates vary slightly in
  // length. Such growth can cost twice its size in memory, since a large message is copied while it is saved.
  const isLonger = bodyBytes(retained) - presentBytes > JITTER_BYTES;
  needs.grow(bytes > (isLonger ? 1 : 2) * JITTER_BYTES ? "lasting" : "passing", bytes);
  demandRetained(state, topic, retained, needs);
}

function expectedPublisherCost(state: State, write: TopicWrite | (TopicWrite & Attributed)): number {
  const isRecorded = "sessionNumber" in write && state.clusterVersion >= PUBLISHERS_SINCE;
  return isRecorded ? publisherCost(publisherOfCommand(state, write)) : 0;
}

export function checkSharedSubscriptions(
  { shares }: State,
  write: TopicWrite,
  topic: Topic | undefined,
  needs: Needs,
): void {
  needs.grow("passing", write.messages.length * shares.bytesPerMessage(write.topic, topic?.ref));
}

export function demandTopic(state: State, topic: string, needs: Needs): void {
  const { topics, topicsMax: max } = state;
  if (!topics.isNew(topic)) return;
  needs.grow("lasting", state.costOfName(topic));
  const pool = topicPoolOf(topic);
  if (pool === null) return;
  const used = topics.countIn(pool) + (pool === "topics" ? topics.expectedCount : 0);
  needs.demands.push({ pool, more: 1, used, max, topic });
}

function demandRetained(
  { retained, timeMs }: State,
  topic: Topic | undefined,
  message: OutgoingMessage,
  needs: Needs,
): void {
  // Skip the quota on retained messages if some of them may have expired. Expired messages are still counted
  // until the next log entry deletes them, so the quota could wrongly reject this publish.
  if (message.payload.byteLength === 0 || retained.mayHaveExpired(timeMs)) return;
  const presentBytes = retained.bytesOf(topic?.id ?? 0);
  if (presentBytes === 0)
    needs.demands.push({ pool: "retained", more: 1, used: retained.count, max: retained.ceiling.messages });
  demandRetainedBytes(retained, bodyBytes(message) - presentBytes, presentBytes > 0, needs);
}

export function demandRetainedBytes(
  retained: State["retained"],
  more: number,
  replaces: boolean,
  needs: Needs,
): void {
  if (more <= 0) return;
  const isWork = replaces && more <= JITTER_BYTES;
  needs.demands.push({
    pool: "retainedBytes",
    more,
    isWork,
    used: retained.bytes,
    max: retained.ceiling.bytes,
  });
}
