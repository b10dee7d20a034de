/**
 * Counts messages against the budgets of refusing rules, and refuses the commands that bring more to a full one. Wills, presences
 * and delayed messages that are due count but always pass, because their senders could not be told.
 */
import type { Command, DelayCommand, OutgoingMessage, PublishCommand } from "../../../commands/command.js";
import { bodyBytes, type CommandResult } from "../../effects.js";
import type { State } from "../../state.js";
import type { Topic } from "../../topics/topics.js";

/** About what the store adds to a publish that is written alone, and to each message. They decide results, like a ceiling. */
const PUBLISH_BYTES = 96;
const MESSAGE_BYTES = 8;

const FULL: CommandResult = Object.freeze({ kind: "failed", code: "retention_full" });

export function chargeBudget({ retention }: State, topic: Topic, messages: readonly OutgoingMessage[]): void {
  const rule = retention.mayRefuse ? retention.current.of(topic) : undefined;
  if (rule?.whenFull !== "refuse") return;
  let bytes = PUBLISH_BYTES;
  for (const message of messages) bytes += MESSAGE_BYTES + bodyBytes(message);
  retention.charge(rule.filter, bytes);
}

/** `null` if no budget is in the way. A command that `isRepeat` passes, because it stores nothing and is owed its first answer. */
export function refusalOfBudget(
  state: State,
  command: Command,
  isRepeat: (state: State, command: PublishCommand | DelayCommand) => boolean,
): CommandResult | null {
  const { retention, topics, retained, timeMs } = state;
  if (!retention.mayRefuse) return null;
  if (command.kind !== "publish" && command.kind !== "delay" && command.kind !== "receive") return null;
  const topic = topics.byName(command.topic);
  const rule =
    topic === undefined ? retention.current.matching(command.topic)[0] : retention.current.of(topic);
  if (rule === undefined || !retention.isRefusing(rule)) return null;
  if (command.kind !== "receive" && isRepeat(state, command)) return null;
  // An empty retained message is the only way to delete the stored one.
  const [first, second] = command.kind === "receive" ? [command.message] : command.messages;
  const clears =
    command.kind !== "delay" && second === undefined && first?.retain && first.payload.byteLength === 0;
  return clears && topic !== undefined && retained.has(topic.id, timeMs) ? null : FULL;
}
