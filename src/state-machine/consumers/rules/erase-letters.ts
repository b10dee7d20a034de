/** Applies the command that erases the dead letters of deleted topics. */
import { ANY_SUFFIX } from "../../../base/topic-names/topic-name.ts";
import { type CommandResult, DONE, type EffectList } from "../../effects.ts";
import type { State } from "../../state.ts";
import type { EraseLettersCommand } from "../commands.ts";

export function applyEraseLetters(
  _state: State,
  { prefix }: EraseLettersCommand,
  effects: EffectList,
): CommandResult {
  effects.atEnd({ kind: "name-deleted", name: prefix + ANY_SUFFIX });
  return DONE;
}
