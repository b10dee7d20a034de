/**
 * Applies a command that its node has marked as invalid. The command's own code runs up to the point at which it would
 * store a message, and returns `INVALID_PAYLOAD` there. So a duplicate, or a condition that fails, keeps its usual result.
 */

import { DEAD_TOPIC_OF_SCHEMAS } from "../../../base/topic-names/topic-name.ts";
import type { Command, PublishCommand } from "../../command.ts";
import type { Letter } from "../../dead-letters/letter-format.ts";
import { letterOf } from "../../dead-letters/letter-format.ts";
import { checkLetter, publishLetter } from "../../dead-letters/rules/publish-letter.ts";
import { type CommandResult, type EffectList, INVALID_PAYLOAD } from "../../effects.ts";
import { storedMessage } from "../../message.ts";
import type { Needs } from "../../needs.ts";
import { bridgePublisher, clientPublisher, type Publisher } from "../../publisher.ts";
import type { State } from "../../state.ts";
import { chargedUser } from "../../topics/rules/charged-user.ts";
import { publisherOfCommand } from "../../topics/rules/command-publisher.ts";
import { withReceipt } from "../../topics/rules/publish.ts";
import type { Violation } from "../commands.ts";

/** The messages that a command writes to one topic. */
export type CheckedWrite = Pick<PublishCommand, "topic" | "messages" | "sessionNumber" | "epoch" | "receipt">;

const NO_WRITES: readonly CheckedWrite[] = [];

/** Returns the writes of a command to which schemas apply. The broker's own publishes have no actor. */
export function checkedWritesOf(command: Command): readonly CheckedWrite[] {
  if (command.kind === "receive")
    return command.isStateReport
      ? NO_WRITES
      : [{ topic: command.topic, messages: [command.message], sessionNumber: 0, receipt: null }];
  if (command.actor === undefined) return NO_WRITES;
  if (command.kind === "publish" || command.kind === "delay") return [command];
  return command.kind === "transaction" ? command.writes : NO_WRITES;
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
    const result = apply({ ...command, will: null });
    if (result.kind !== "opened") return result;
    noteRefusal(state, violation, effects, clientPublisher(command.identity?.user ?? "", command.clientId));
    return { ...result, invalidWill: reason };
  }
  const result = apply(command);
  const [first] = checkedWritesOf(command);
  if (result !== INVALID_PAYLOAD || first === undefined) return result;
  if (!violation.isDeadLettered) {
    noteRefusal(state, violation, effects, publisherOf(state, command, violation, first));
    return { kind: "failed", code: "invalid_payload", detail: reason };
  }
  // The client takes its message for accepted, so its packet identifier must be remembered as for any other.
  return withReceipt(state, first, effects, () => {
    const user = chargedUser(state, { ...first, ...(command.actor && { actor: command.actor }) });
    for (const letter of lettersOf(state, command, violation)) {
      const stored = publishLetter(state, DEAD_TOPIC_OF_SCHEMAS, letter, effects, user);
      if (stored.kind === "failed") return stored;
    }
    noteRefusal(state, violation, effects, publisherOf(state, command, violation, first));
    return { kind: "dead-lettered", reason };
  });
}

/** Adds to `needs` what an invalid write stores, which is at most its dead letters. */
export function checkInvalid(state: State, command: Command, violation: Violation, needs: Needs): void {
  if (!violation.isDeadLettered) return;
  for (const letter of lettersOf(state, command, violation))
    checkLetter(state, DEAD_TOPIC_OF_SCHEMAS, letter, needs);
}

/**
 * Yields a dead letter for each of a command's messages. These were never stored, so a letter names its own position as
 * their id. That is enough to tell whether their topic was deleted later, which erases the letter.
 */
function* lettersOf(state: State, command: Command, violation: Violation): Iterable<Letter> {
  const failure = { attempt: 0, reason: violation.reason, isRedriven: false };
  for (const write of checkedWritesOf(command)) {
    const publisher = publisherOf(state, command, violation, write);
    for (const given of write.messages) {
      const { nextPosition: position, timeMs: timestampMs } = state;
      const topic = { id: 0, name: write.topic };
      const message = storedMessage(given, {
        position,
        offset: 0,
        topic,
        timestampMs,
        sessionNumber: 0,
        publisher,
      });
      yield letterOf({ message, id: String(position) }, failure, state.calendar);
    }
  }
}

function publisherOf(
  state: State,
  { actor }: Command,
  { bridge }: Violation,
  write: CheckedWrite,
): Publisher | null {
  return bridge === "" ? publisherOfCommand(state, { ...write, actor }) : bridgePublisher(bridge);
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
