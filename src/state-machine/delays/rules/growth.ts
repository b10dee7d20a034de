/** What a delayed publish adds to the disk, the memory and the shared limits. */
import type { Demand } from "../../demand.js";
import { bodyBytes } from "../../effects.js";
import type { GrowthRules } from "../../feature.js";
import { INLINE_BYTES_MAX, keyCost } from "../../footprint.js";
import { type Growth, growthBy, JITTER_BYTES } from "../../growth.js";
import type { State } from "../../state.js";
import { autoCreatedTopic, demandsOfTopic } from "../../topics/rules/growth.js";
import { lastRetained } from "../../topics/rules/publish.js";
import type { DelayCommand } from "../commands.js";
import { delayCost, delayedTopicCost } from "../costs.js";
import { firstAnswerTo } from "./delay-commands.js";

export const DELAY_GROWTH: GrowthRules<DelayCommand> = {
  disk: () => "takes",
  memory: memoryOfDelay,
  demands: (state, command) =>
    firstAnswerTo(state, command) === undefined ? demandsOfDelay(state, command) : [],
  topic: autoCreatedTopic,
  user: () => "",
};

/** A renewal of about the same size passes on a full node, or the alarm that it holds back would go off. */
function memoryOfDelay(state: State, command: DelayCommand): Growth | null {
  if (firstAnswerTo(state, command) !== undefined) return null;
  const { topic, key, messages, idempotency } = command;
  const { delays } = state;
  const stored = messages.reduce((bytes, one) => bytes + bodyBytes(one) + one.contentType.length, 0);
  const replaced = delays.find(topic, key);
  let bytes = delayCost(command, stored, lastRetained(messages) !== undefined) - (replaced?.memoryBytes ?? 0);
  // A large body counts twice; see `chargedBytesOf`.
  if (bytes > JITTER_BYTES && stored > INLINE_BYTES_MAX)
    bytes += Math.max(0, stored - (replaced?.bodyBytes ?? 0));
  if (!delays.hasTopic(topic)) bytes += delayedTopicCost(topic);
  const passing = idempotency === null || state.idempotency.isFull ? 0 : keyCost(idempotency);
  return growthBy(bytes > JITTER_BYTES ? "lasting" : "passing", bytes + passing);
}

function demandsOfDelay(state: State, { topic, key, messages, autoCreate }: DelayCommand): Demand[] {
  const { delays } = state;
  const { messagesMax, bytesMax } = delays.quota;
  const replaced = delays.find(topic, key);
  const count = messages.length - (replaced?.count ?? 0);
  // The stored body also has the login, so a renewal may be a little longer without counting as growth.
  const bytes = messages.reduce((sum, one) => sum + bodyBytes(one), 0) - (replaced?.bodyBytes ?? 0);
  return [
    ...demandsOfTopic(state, topic, autoCreate),
    { pool: "delayed", more: count, used: delays.messages, max: messagesMax },
    {
      pool: "delayedBytes",
      more: bytes,
      isWork: replaced !== undefined && bytes <= JITTER_BYTES,
      used: delays.bytes,
      max: bytesMax,
    },
  ];
}
