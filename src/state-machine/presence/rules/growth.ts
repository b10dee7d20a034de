/** What a hold on a presence adds to the disk, the memory and the shared limits. */
import type { GrowthRules } from "../../feature.js";
import { COSTS, newTopicCost, textCost } from "../../footprint.js";
import { type Growth, growthBy } from "../../growth.js";
import type { State } from "../../state.js";
import { autoCreatedTopic, demandsOfTopic } from "../../topics/rules/growth.js";
import type { HoldPresenceCommand } from "../commands.js";

export const HOLD_GROWTH: GrowthRules<HoldPresenceCommand> = {
  disk: () => "takes",
  memory: memoryOfHold,
  demands: (state, { topic, autoCreate }) => demandsOfTopic(state, topic, autoCreate),
  topic: autoCreatedTopic,
  user: () => "",
};

function memoryOfHold({ presences, topics }: State, { topic, info }: HoldPresenceCommand): Growth | null {
  if (presences.byTopic(topic) !== undefined) return growthBy("session", COSTS.holder);
  // As a retained will: the topic outlasts the connection.
  const bytes =
    COSTS.holder + COSTS.presence + COSTS.retained + COSTS.leaf + COSTS.branch + textCost(info ?? "");
  return topics.byName(topic) === undefined
    ? growthBy("lasting", bytes + newTopicCost(topic))
    : growthBy("session", bytes);
}
