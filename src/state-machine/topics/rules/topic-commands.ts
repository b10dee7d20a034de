/**
 * Applies the commands that create, update and delete topics, and that remove empty ones. Deleting a topic
 * also removes its retained message and idempotency keys.
 */

import { bridgeOf, isTopicName } from "../../../base/topic-names/topic-name.ts";
import { topicPoolOf } from "../../../base/topic-names/topic-pool.ts";
import { type CommandResult, DONE, type EffectList } from "../../effects.ts";
import {
  BRIDGE_STATES_SINCE,
  ENDED_TOPIC_ERASURE_SINCE,
  ENDING_TOPICS_SINCE,
  FORGOTTEN_NAMES_SINCE,
  IDLE_TOPICS_SINCE,
  TOPIC_POOLS_SINCE,
} from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import type {
  CreateTopicCommand,
  DeleteTopicCommand,
  EndTopicsCommand,
  Retention,
  UpdateTopicCommand,
} from "../commands.ts";
import { retentionOf } from "../topic-records.ts";
import type { MutableTopic, Topic } from "../topics.ts";
import { type Charged, chargedUser } from "./charged-user.ts";

const BAD_RETENTION: CommandResult = Object.freeze({
  kind: "failed",
  code: "invalid_request",
  detail: "a retention of 0 is not possible; leave it out for the node's default",
});

/**
 * Returns whether a client may create a topic with this name. Names that start with `$` are reserved. The one
 * exception, since cluster version 6, is `$SYS/broker/connection/ID/state`, on which a mosquitto bridge
 * reports whether it is connected.
 */
export function isValidName(state: State, name: string): boolean {
  return isTopicName(name) && (state.clusterVersion >= BRIDGE_STATES_SINCE || bridgeOf(name) === null);
}

/**
 * Returns whether the topics in `names` can be created without exceeding the cluster's limit on the number of
 * topics. Since cluster version 9, the limit applies separately to ordinary topics and to system topics.
 */
export function topicsFit({ clusterVersion, topics, topicsMax }: State, names: readonly string[]): boolean {
  if (clusterVersion < TOPIC_POOLS_SINCE) return topics.size + names.length <= topicsMax;
  const added = { topics: 0, systemTopics: 0 };
  return names.map(topicPoolOf).every((pool) => {
    if (pool === null) return true;
    added[pool] += 1;
    return topics.countIn(pool) + added[pool] <= topicsMax;
  });
}

export function applyCreate(
  state: State,
  command: CreateTopicCommand & Charged,
  effects: EffectList,
): CommandResult {
  const { topic: name, retention } = command;
  if (!isValidName(state, name)) return { kind: "failed", code: "invalid_topic" };
  const present = state.topics.byName(name);
  if (present !== undefined) {
    if (command.ifMissing) return DONE;
    markNamed(state, present);
    return { kind: "failed", code: "topic_exists" };
  }
  if (retention.ageMs === 0 || retention.bytes === 0) return BAD_RETENTION;
  if (!topicsFit(state, [name])) return { kind: "failed", code: "too_many_topics" };
  const topic = createTopic(
    state,
    name,
    retentionOf(retention.ageMs, retention.bytes),
    chargedUser(state, command),
  );
  if (!command.ifMissing) markNamed(state, topic);
  effects.topicCreated(topic.ref);
  return DONE;
}

/**
 * Creates a topic. The name must be valid and unused.
 *
 * An earlier topic with this name may have been removed automatically for being empty. The new topic's
 * message offsets then start above the old topic's, so that no offset is used twice.
 */
export function createTopic(state: State, name: string, retention: Retention, user = ""): MutableTopic {
  const nextOffset = state.pastTopics.firstOffsetOf(name);
  return state.topics.create(name, {
    retention,
    createdAtMs: state.timeMs,
    nextOffset,
    isNamed: false,
    user,
  });
}

/**
 * Marks a topic as explicitly created or configured. It is then never removed automatically, even if a
 * publish originally created it.
 */
function markNamed(state: State, topic: MutableTopic): void {
  if (topic.isNamed || state.clusterVersion < ENDING_TOPICS_SINCE) return;
  topic.isNamed = true;
  state.topics.touch(topic);
}

export function applyUpdate(state: State, command: UpdateTopicCommand): CommandResult {
  const topic = state.topics.byName(command.topic);
  if (topic === undefined) return { kind: "failed", code: "topic_not_found" };
  const { ageMs, bytes } = command.retention;
  if (ageMs === 0 || bytes === 0) return BAD_RETENTION;
  const retention = retentionOf(
    ageMs === undefined ? topic.retention.ageMs : (ageMs ?? undefined),
    bytes === undefined ? topic.retention.bytes : (bytes ?? undefined),
  );
  state.topics.setRetention(topic, retention);
  markNamed(state, topic);
  state.topics.touch(topic);
  return DONE;
}

export function applyDelete(state: State, command: DeleteTopicCommand, effects: EffectList): CommandResult {
  const topic = state.topics.byName(command.topic);
  if (topic === undefined) {
    if (state.clusterVersion >= ENDED_TOPIC_ERASURE_SINCE)
      effects.atEnd({ kind: "name-deleted", name: command.topic });
    return { kind: "failed", code: "topic_not_found" };
  }
  if (!state.hooks.prepareDeletion.every((prepare) => prepare(state, topic.name))) return DONE;
  state.retained.delete(topic.id);
  state.idempotency.forgetTopic(topic.id);
  for (const topicRemoving of state.hooks.topicRemoving) topicRemoving(state, topic, true);
  state.topics.delete(topic);
  effects.topicDeleted(topic.ref);
  for (const topicDeleted of state.hooks.topicDeleted) topicDeleted(state, topic.name, effects);
  return DONE;
}

/**
 * Returns whether a topic may be removed automatically once its messages are gone. It must have been created
 * implicitly by a publish, and have no retention settings, retained message or idempotency key. A feature
 * may also keep it.
 *
 * A topic that never had a message is kept, because something other than a publish must have created it.
 */
export function mayEnd(state: State, { id, name, isNamed, retention, newestPosition }: Topic): boolean {
  if (isNamed || newestPosition === 0) return false;
  if (retention.ageMs !== undefined || retention.bytes !== undefined) return false;
  if (state.hooks.keepsTopic.some((keeps) => keeps(state, name))) return false;
  return !state.retained.has(id, state.timeMs) && !state.idempotency.hasKeysOf(id);
}

/**
 * Removes the empty topics that the command lists, so that topics used only once do not accumulate.
 *
 * Each node deletes old messages on its own, so the replicated state cannot tell whether a topic is empty.
 * The leader checks that before it proposes the command. A topic is kept if it has had a new message since,
 * or if `mayEnd` forbids removing it.
 */
export function applyEndTopics(state: State, command: EndTopicsCommand, effects: EffectList): CommandResult {
  for (const { id, newestPosition } of command.topics) {
    const topic = state.topics.byId(id);
    if (topic === undefined || topic.newestPosition !== newestPosition || !mayEnd(state, topic)) continue;
    endTopic(state, topic, effects);
  }
  return DONE;
}

/**
 * Removes a topic and its messages as automatic cleanup. Unlike an explicit deletion, this leaves
 * subscriptions open. If the topic is created again, its message offsets continue where they stopped.
 */
export function endTopic(state: State, topic: MutableTopic, effects: EffectList): void {
  state.retained.delete(topic.id);
  for (const topicRemoving of state.hooks.topicRemoving) topicRemoving(state, topic, false);
  const forgotten = state.pastTopics.add(topic, state.clusterVersion >= IDLE_TOPICS_SINCE);
  if (forgotten !== null && state.clusterVersion >= FORGOTTEN_NAMES_SINCE)
    state.forgottenNames.add(forgotten.name, forgotten.newestPosition);
  state.topics.delete(topic);
  effects.topicEnded(topic.ref);
}
