/** What publishes and new topics add to the disk, the memory and the shared limits. */
import type { Demand } from "../../demand.js";
import { bodyBytes } from "../../effects.js";
import type { GrowthRules } from "../../feature.js";
import { COSTS, keyCost, newTopicCost } from "../../footprint.js";
import { type Growth, growthBy, JITTER_BYTES } from "../../growth.js";
import type { State } from "../../state.js";
import type { CreateTopicCommand, PublishCommand } from "../commands.js";
import { lastRetained } from "./publish.js";

export const PUBLISH_GROWTH: GrowthRules<PublishCommand> = {
  // An empty retained message deletes the stored one (MQTT 5.0, 3.3.1.3).
  disk: ({ messages }) =>
    messages.some(({ retain, payload }) => !retain || payload.byteLength > 0) ? "takes" : "none",
  memory: memoryOfPublish,
  demands: (state, command) => [
    ...demandsOfTopic(state, command.topic, command.autoCreate),
    ...demandsOfRetained(state, command),
  ],
  topic: autoCreatedTopic,
  user: () => "",
};

export const CREATE_TOPIC_GROWTH: GrowthRules<CreateTopicCommand> = {
  disk: () => "takes",
  memory: ({ topics }, { topic }) =>
    topics.byName(topic) === undefined ? growthBy("lasting", newTopicCost(topic)) : null,
  demands: (state, { topic }) => demandsOfTopic(state, topic, true),
  topic: ({ topic }) => topic,
  user: () => "",
};

export function autoCreatedTopic({
  topic,
  autoCreate,
}: Pick<PublishCommand, "topic" | "autoCreate">): string | null {
  return autoCreate ? topic : null;
}

/** Every publish asks, and the usual one costs a look-up. */
function memoryOfPublish(state: State, command: PublishCommand): Growth | null {
  const { topic: name, messages, idempotency } = command;
  const topic = state.topics.byName(name);
  if (topic === undefined && !command.autoCreate) return null;
  let passing =
    topic === undefined ? 0 : COSTS.sharedHeld * messages.length * state.shares.countFor(topic.ref);
  if (idempotency !== null) {
    if (topic !== undefined && state.idempotency.find(topic.id, idempotency.key, state.timeMs)) return null;
    if (!state.idempotency.isFull) passing += keyCost(idempotency);
  }
  const retained = lastRetained(messages);
  let lasting = topic === undefined ? newTopicCost(name) : 0;
  const retainedBytes = retained === undefined ? 0 : state.retained.growthBy(topic?.id, name, retained);
  if (retainedBytes > JITTER_BYTES) lasting += retainedBytes;
  else passing += retainedBytes;
  return growthBy(lasting > 0 ? "lasting" : "passing", lasting + passing);
}

export function demandsOfTopic({ topics, topicsMax: max }: State, topic: string, isMade: boolean): Demand[] {
  if (!isMade || !topics.isNew(topic)) return [];
  return [{ pool: "topics", more: 1, used: topics.size + topics.expectedCount, max, topic }];
}

function demandsOfRetained(
  { retained, topics, timeMs }: State,
  { topic, messages }: PublishCommand,
): Demand[] {
  const message = lastRetained(messages);
  // Expired messages give their room back only with the next entry, so they must not keep this one out.
  if (message === undefined || message.payload.byteLength === 0 || retained.mayHaveExpired(timeMs)) return [];
  const presentBytes = retained.bytesOf(topics.byName(topic)?.id ?? 0);
  const { ceiling } = retained;
  return [
    { pool: "retained", more: Number(presentBytes === 0), used: retained.count, max: ceiling.messages },
    {
      pool: "retainedBytes",
      more: bodyBytes(message) - presentBytes,
      isWork: presentBytes > 0 && bodyBytes(message) - presentBytes <= JITTER_BYTES,
      used: retained.bytes,
      max: ceiling.bytes,
    },
  ];
}
