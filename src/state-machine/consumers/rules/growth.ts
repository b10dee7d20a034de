/**
 * Estimates, for admission control, the resources needed by a consumer, a dead letter, and a message that a
 * bridge receives.
 */

import type { GrowthRules } from "../../feature.js";
import { newTopicCost } from "../../footprint.js";
import { createMessage } from "../../message.js";
import { JITTER_BYTES } from "../../needs.js";
import { checkPublish } from "../../topics/rules/growth.js";
import type { BuryCommand, PutConsumerCommand, ReceiveCommand } from "../commands.js";
import { consumerCost } from "../costs.js";
import { bridgePublishOf } from "./consumer-commands.js";

export const PUT_CONSUMER_GROWTH: GrowthRules<PutConsumerCommand> = {
  disk: ({ revision }) => (revision === 0 ? "takes" : "none"),
  check({ consumers }, command, needs) {
    const present = consumers.byName(command.name);
    const bytes = consumerCost(command) - (present === undefined ? 0 : consumerCost(present));
    // A node that is low on memory rejects permanent ("lasting") data before temporary ("passing") data.
    // Count an edit of an existing consumer as temporary. The memory may be full of its undelivered jobs, and
    // an operator may have to fix its endpoint to get them delivered.
    if (present === undefined || bytes > JITTER_BYTES)
      needs.grow(present === undefined ? "lasting" : "passing", bytes);
  },
};

export const BURY_GROWTH: GrowthRules<BuryCommand> = {
  disk: () => "takes",
  check({ consumers, topics }, { consumer, letter }, needs) {
    const topic = consumers.byNumber(consumer)?.deadTopic;
    if (topic === undefined || letter === null) return;
    const messages = [createMessage({ ...letter, qos: 1, retain: false, expiresAtMs: 0 })];
    // Pass `autoCreate: false` even though the dead-letter topic may have to be created. The `--max-topics`
    // check counts only writes with that flag set, and it must not block a dead letter.
    needs.addWrite({ topic, autoCreate: false, messages, isBrokerInitiated: true });
    if (topics.byName(topic) === undefined) needs.grow("passing", newTopicCost(topic));
  },
};

export const RECEIVE_GROWTH: GrowthRules<ReceiveCommand> = {
  disk: () => "takes",
  check(state, command, needs) {
    const bridge = state.consumers.byNumber(command.consumer);
    needs.user = bridge?.settings.user ?? "";
    checkPublish(state, bridgePublishOf(command, bridge?.name ?? ""), needs);
  },
};
