/** Declares the feature for imported readings. They are stored in topics, so it has no state of its own. */
import { importedTopicOf, isImportedTopic, liveTopicOf } from "../../../base/topic-names/imported-topic.ts";
import type { EffectList } from "../../effects.ts";
import type { Feature } from "../../feature.ts";
import type { State } from "../../state.ts";
import { applyDelete, endTopic } from "../../topics/rules/topic-commands.ts";
import { IMPORT_CODEC } from "../codec.ts";
import type { ImportCommand } from "../commands.ts";
import { applyImport, IMPORT_GROWTH } from "./import.ts";

export const IMPORTS = {
  commands: {
    import: {
      codec: IMPORT_CODEC,
      isAuthorized: ({ access }, identity, { topic }) => access.permissionsOf(identity, "").mayWrite(topic),
      growth: IMPORT_GROWTH,
      outlivesDeadline: () => false,
      apply: applyImport,
    },
  },
  stored: [],
  loader: null,
  memoryBytes: () => 0,
  hooks: { keepsTopic: hasImportedReadings, topicDeleted },
} satisfies Feature<ImportCommand>;

function hasImportedReadings({ topics }: State, name: string): boolean {
  return topics.byName(importedTopicOf(name)) !== undefined;
}

/**
 * Deletes the imported readings of a deleted topic. If only the readings were deleted, it removes a topic
 * that existed only for them.
 */
function topicDeleted(state: State, name: string, effects: EffectList): void {
  if (hasImportedReadings(state, name))
    applyDelete(state, { kind: "delete-topic", topic: importedTopicOf(name) }, effects);
  const live = isImportedTopic(name) ? state.topics.byName(liveTopicOf(name)) : undefined;
  if (live?.newestPosition === 0 && !live.isNamed && !state.idempotency.hasKeysOf(live.id))
    endTopic(state, live, effects);
}
