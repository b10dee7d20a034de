/**
 * Estimates, for admission control, the resources needed by a consumer, a dead letter, and a message that a
 * bridge receives.
 */

import { checkLetter } from "../../dead-letters/rules/publish-letter.ts";
import type { GrowthRules } from "../../feature.ts";
import { COSTS } from "../../footprint.ts";
import { JITTER_BYTES } from "../../needs.ts";
import { checkPublish } from "../../topics/rules/growth.ts";
import type { BuryCommand, PutConsumerCommand, ReceiveCommand } from "../commands.ts";
import { consumerCost } from "../costs.ts";
import { bridgePublishOf } from "./consumer-commands.ts";
import { newlyCoveredAlarms } from "./raised-alarms.ts";

export const PUT_CONSUMER_GROWTH: GrowthRules<PutConsumerCommand> = {
  disk: ({ revision }) => (revision === 0 ? "takes" : "none"),
  check(state, command, needs) {
    const present = state.consumers.byName(command.name);
    const jobs = newlyCoveredAlarms(state, present?.settings, command.settings).length;
    const bytes =
      consumerCost(command) -
      (present === undefined ? 0 : consumerCost(present)) +
      jobs * (COSTS.job + COSTS.lane);
    // A node that is low on memory rejects permanent ("lasting") data before temporary ("passing") data.
    // Count an edit of an existing consumer as temporary. The memory may be full of its undelivered jobs, and
    // an operator may have to fix its endpoint to get them delivered.
    if (present === undefined || bytes > JITTER_BYTES)
      needs.grow(present === undefined ? "lasting" : "passing", bytes);
  },
};

export const BURY_GROWTH: GrowthRules<BuryCommand> = {
  disk: () => "takes",
  check(state, { consumer, letter }, needs) {
    const topic = state.consumers.byNumber(consumer)?.deadTopic;
    if (topic !== undefined && letter !== null) checkLetter(state, topic, letter, needs);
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
