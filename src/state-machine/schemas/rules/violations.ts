/**
 * Applies a command that its node has marked as invalid. The command's own code runs up to the point at which it would
 * store a message, and returns `INVALID_PAYLOAD` there. So a duplicate, or a condition that fails, keeps its usual result.
 */

import { REFUSED_LETTERS_SINCE } from "../../cluster-version.ts";
import type { Command, PublishCommand } from "../../command.ts";
import { type CommandResult, type EffectList, INVALID_PAYLOAD } from "../../effects.ts";
import type { Needs } from "../../needs.ts";
import { bridgePublisher, clientPublisher, type Publisher } from "../../publisher.ts";
import { withObstacle } from "../../refusals/refused-letter.ts";
import { checkRefused, keepRefused, type RefusedWrite } from "../../refusals/rules/keep-refused.ts";
import type { State } from "../../state.ts";
import { publisherOfCommand } from "../../topics/rules/command-publisher.ts";
import type { Violation } from "../commands.ts";

/** The messages that a command writes to one topic. */
export type CheckedWrite = Pick<PublishCommand, "topic" | "messages" | "sessionNumber" | "epoch" | "receipt">;

const NO_WRITES: readonly CheckedWrite[] = [];

/** Returns the writes of a command to which schemas apply. The broker's own publishes have no actor. */
export function checkedWritesOf(command: Command): readonly CheckedWrite[] {
  if (command.kind === "redrive-refused" || (command.kind === "receive" && !command.isStateReport))
    return [{ topic: command.topic, messages: [command.message], sessionNumber: 0, receipt: null }];
  if (command.actor === undefined) return NO_WRITES;
  if (command.kind === "publish" || command.kind === "delay") return [command];
  return command.kind === "transaction" ? command.writes : NO_WRITES;
}

/**
 * Returns the write of a refused command, with its sender. Only a transaction has several, and the publisher of such a
 * one can always be told.
 */
export function refusedWriteOf(state: State, command: Command): RefusedWrite | undefined {
  const [write] = checkedWritesOf(command);
  if (write === undefined) return undefined;
  const { kind, actor, violation } = command;
  const sent = {
    ...write,
    ...(actor && { actor }),
    ...(violation?.bridge && { publisher: bridgePublisher(violation.bridge) }),
  };
  if (state.clusterVersion < REFUSED_LETTERS_SINCE || (kind !== "delay" && kind !== "transaction"))
    return sent;
  // A redrive would publish the message at once, and whatever the topic holds by then.
  const obstacle = kind === "delay" ? "it was to be delayed" : "it was conditional";
  return { ...sent, messages: write.messages.map((message) => withObstacle(message, obstacle)) };
}

/** `apply` runs the code of the command's kind. */
export function applyInvalid(
  state: State,
  command: Command,
  violation: Violation,
  effects: EffectList,
  apply: (command: Command) => CommandResult,
): CommandResult {
  const { reason } = violation;
  if (command.kind === "open-session") {
    const keepsWill = command.will !== null && state.clusterVersion >= REFUSED_LETTERS_SINCE;
    const result = apply({ ...command, will: keepsWill ? { ...command.will, refusal: reason } : null });
    if (result.kind !== "opened") return result;
    noteRefusal(state, violation, effects, clientPublisher(command.identity?.user ?? "", command.clientId));
    return { ...result, invalidWill: reason };
  }
  const applied = apply(command);
  const write = applied === INVALID_PAYLOAD ? refusedWriteOf(state, command) : undefined;
  if (write === undefined) return applied;
  const failure = { kind: "failed", code: "invalid_payload", detail: reason } as const;
  const result = violation.isDeadLettered ? keepRefused(state, write, failure, effects) : failure;
  if (result === failure || result.kind === "dead-lettered")
    noteRefusal(state, violation, effects, publisherOfCommand(state, write));
  return result;
}

/** Adds to `needs` what an invalid write stores, which is at most its dead letters. */
export function checkInvalid(state: State, command: Command, violation: Violation, needs: Needs): void {
  const write = violation.isDeadLettered ? refusedWriteOf(state, command) : undefined;
  if (write !== undefined) checkRefused(state, write, violation.reason, needs);
}

function noteRefusal(
  { schemas, timeMs }: State,
  { topic, reason }: Violation,
  { recordsPublishers }: EffectList,
  publisher: Publisher | null,
): void {
  const { user = "", clientId = "" } = recordsPublishers && publisher?.kind === "client" ? publisher : {};
  const bridge = recordsPublishers && publisher?.kind === "bridge" ? publisher.name : "";
  schemas.noteRefusal({ atMs: timeMs, topic, reason, user, clientId, bridge });
}
