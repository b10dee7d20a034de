/** Applies the command that erases the dead letters of deleted topics. */
import { ANY_SUFFIX } from "../../../base/topic-names/topic-name.js";
import { ENDED_TOPIC_ERASURE_SINCE } from "../../cluster-version.js";
import { type CommandResult, DONE, type EffectList, UPGRADE_PENDING } from "../../effects.js";
import type { State } from "../../state.js";
import type { EraseLettersCommand } from "../commands.js";

export function applyEraseLetters(
  state: State,
  { prefix }: EraseLettersCommand,
  effects: EffectList,
): CommandResult {
  if (state.clusterVersion < ENDED_TOPIC_ERASURE_SINCE) return UPGRADE_PENDING;
  effects.atEnd({ kind: "name-deleted", name: prefix + ANY_SUFFIX });
  return DONE;
}
