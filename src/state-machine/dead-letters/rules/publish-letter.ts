/** Stores a dead letter in its topic, and estimates for admission control what that takes. */
import type { CommandResult, EffectList } from "../../effects.ts";
import { newTopicCost } from "../../footprint.ts";
import { createMessage, type OutgoingMessage } from "../../message.ts";
import type { Needs } from "../../needs.ts";
import type { State } from "../../state.ts";
import { applyPublish } from "../../topics/rules/publish.ts";
import { createTopic, topicsFit } from "../../topics/rules/topic-commands.ts";
import { NO_RETENTION } from "../../topics/topic-records.ts";
import type { Letter } from "../letter-format.ts";

/** `onBehalfOf` is the user whose disk quota the letter counts against. */
export function publishLetter(
  state: State,
  topic: string,
  letter: Letter,
  effects: EffectList,
  onBehalfOf = "",
): CommandResult {
  if (state.topics.byName(topic) === undefined) {
    if (!topicsFit(state, [topic])) return { kind: "failed", code: "too_many_topics" };
    effects.topicCreated(createTopic(state, topic, NO_RETENTION).ref);
  }
  return applyPublish(
    state,
    {
      kind: "publish",
      topic,
      messages: [messageOf(letter)],
      autoCreate: false,
      idempotency: null,
      sessionNumber: 0,
      receipt: null,
      publisher: letter.publisher ?? null,
      isBrokerInitiated: true,
      onBehalfOf,
    },
    effects,
  );
}

export function checkLetter({ topics }: State, topic: string, letter: Letter, needs: Needs): void {
  // Pass `autoCreate: false` even though the dead-letter topic may have to be created. The `--max-topics`
  // check counts only writes with that flag set, and it must not block a dead letter.
  needs.addWrite({ topic, autoCreate: false, messages: [messageOf(letter)], isBrokerInitiated: true });
  if (topics.byName(topic) === undefined) needs.grow("passing", newTopicCost(topic));
}

function messageOf(letter: Letter): OutgoingMessage {
  return createMessage({ ...letter, qos: 1, retain: false, expiresAtMs: 0 });
}
