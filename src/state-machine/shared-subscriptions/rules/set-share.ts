/** Applies the command that makes the shared subscriptions with one share name ordered, or unordered again. */
import { limits } from "../../../base/limits/limits.ts";
import { isShareName, utf8Bytes } from "../../../base/topic-names/topic-name.ts";
import { type CommandResult, DONE } from "../../effects.ts";
import type { State } from "../../state.ts";
import type { SetShareCommand } from "../commands.ts";

export function applySetShare({ shares }: State, command: SetShareCommand): CommandResult {
  const { name, order } = command;
  const { byName } = shares.settings;
  if (!isShareName(name) || utf8Bytes(name) > limits.orderedShareNameBytesMax)
    return invalid(`a share name has 1 to ${limits.orderedShareNameBytesMax} bytes, without /, + or #`);
  if (order !== "none" && !byName.has(name) && byName.size >= limits.orderedSharesMax)
    return invalid(
      `at most ${limits.orderedSharesMax} share names can be ordered; set unused ones to the order none`,
    );
  shares.configure(command);
  return DONE;
}

function invalid(detail: string): CommandResult {
  return { kind: "failed", code: "invalid_request", detail };
}
