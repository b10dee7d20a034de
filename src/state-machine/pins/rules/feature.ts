/**
 * Declares the feature for dashboard pins. A user's pins are the retained message of a `$pins/` topic, so the
 * feature has no commands and no state of its own.
 */
import { isPinsTopic, pinsTopicOf } from "../../../base/topic-names/topic-name.ts";
import type { EffectList } from "../../effects.ts";
import type { Feature } from "../../feature.ts";
import { LATEST_PINS_SINCE, PINS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import { applyDelete } from "../../topics/rules/topic-commands.ts";

export const PINS = {
  commands: {},
  stored: [],
  loader: null,
  memoryBytes: () => 0,
  hooks: {
    allowsTopic: ({ clusterVersion }, name) => isPinsTopic(name) && clusterVersion >= PINS_SINCE,
    allowsPublish: ({ user }, topic) => topic === pinsTopicOf(user),
    // Every user may publish pins, so old ones must not take disk space from other topics.
    replacesTopic: ({ clusterVersion }, name) => isPinsTopic(name) && clusterVersion >= LATEST_PINS_SINCE,
    accessChanged: deletePinsOf,
  },
} satisfies Feature<never>;

function deletePinsOf(state: State, users: ReadonlySet<string>, effects: EffectList): void {
  if (state.clusterVersion < LATEST_PINS_SINCE) return;
  for (const topic of Array.from(users, pinsTopicOf))
    if (state.topics.byName(topic) !== undefined)
      applyDelete(state, { kind: "delete-topic", topic }, effects);
}
