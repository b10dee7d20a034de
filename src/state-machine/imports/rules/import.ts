/** Applies the `import` command, which stores a topic's imported readings in a separate, hidden topic. */

import { importedTopicOf } from "../../../base/topic-names/imported-topic.ts";
import { type CommandResult, DONE, type EffectList } from "../../effects.ts";
import type { GrowthRules } from "../../feature.ts";
import { Needs } from "../../needs.ts";
import { IMPORT_RULE } from "../../retention/import-budget.ts";
import { retentionRuleCost } from "../../retention/retention-rules.ts";
import type { State } from "../../state.ts";
import { checkCapacity } from "../../topics/rules/capacity.ts";
import { type Charged, chargedUser } from "../../topics/rules/charged-user.ts";
import { publisherOfActor } from "../../topics/rules/command-publisher.ts";
import { checkWrite } from "../../topics/rules/growth.ts";
import { storePublish } from "../../topics/rules/publish.ts";
import { createTopic } from "../../topics/rules/topic-commands.ts";
import { NO_RETENTION } from "../../topics/topic-records.ts";
import type { ImportCommand } from "../commands.ts";

export const IMPORT_GROWTH: GrowthRules<ImportCommand> = {
  disk: () => "takes",
  check(state, { topic, autoCreate, messages }, needs) {
    checkWrite(state, { topic, autoCreate, messages: [] }, needs);
    checkWrite(state, { topic: importedTopicOf(topic), autoCreate: true, messages }, needs);
    if (state.retention.get(IMPORT_RULE.filter) === undefined)
      needs.grow("lasting", retentionRuleCost(IMPORT_RULE.filter));
  },
};

/** Stores imported readings. `applyCommand` has already checked that their budget is not full. */
export function applyImport(
  state: State,
  command: ImportCommand & Charged,
  effects: EffectList,
): CommandResult {
  const { topics, retention } = state;
  const { topic, autoCreate, messages } = command;
  const companion = importedTopicOf(topic);
  if ((topics.byName(companion)?.newestPosition ?? 0) !== command.after)
    return { kind: "failed", code: "precondition_failed" };
  if (messages.length === 0) return DONE;
  const needs = new Needs();
  needs.addWrite({ topic, autoCreate, messages: [] });
  const refusal = checkCapacity(state, needs);
  if (refusal !== null) return refusal;

  const onBehalfOf = chargedUser(state, command);
  if (retention.get(IMPORT_RULE.filter) === undefined) retention.set(IMPORT_RULE, () => state.takeSource());
  if (topics.byName(topic) === undefined)
    effects.topicCreated(createTopic(state, topic, NO_RETENTION, onBehalfOf).ref);
  return storePublish(
    state,
    {
      kind: "publish",
      topic: companion,
      messages,
      autoCreate: true,
      idempotency: null,
      sessionNumber: 0,
      receipt: null,
      onBehalfOf,
      publisher: publisherOfActor(command.actor),
    },
    effects,
  );
}
