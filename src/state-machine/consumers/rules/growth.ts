/** What a new consumer, and a message that a bridge receives, add to the disk, the memory and the shared limits. */
import type { GrowthRules } from "../../feature.js";
import { growthBy } from "../../growth.js";
import { autoCreatedTopic, demandsOfTopic, PUBLISH_GROWTH } from "../../topics/rules/growth.js";
import type { PutConsumerCommand, ReceiveCommand } from "../commands.js";
import { consumerCost } from "../costs.js";
import { publishOf } from "./consumer-commands.js";

export const PUT_CONSUMER_GROWTH: GrowthRules<PutConsumerCommand> = {
  disk: ({ revision }) => (revision === 0 ? "takes" : "none"),
  memory: (_, command) => (command.revision === 0 ? growthBy("lasting", consumerCost(command)) : null),
  demands: () => [],
  topic: () => null,
  user: () => "",
};

export const RECEIVE_GROWTH: GrowthRules<ReceiveCommand> = {
  disk: () => "takes",
  memory: (state, command) => PUBLISH_GROWTH.memory(state, publishOf(command)),
  demands: (state, { topic, autoCreate }) => demandsOfTopic(state, topic, autoCreate),
  topic: autoCreatedTopic,
  user: ({ consumers }, { consumer }) => consumers.byNumber(consumer)?.settings.user ?? "",
};
