/** Keeps the messages of a refused write as dead letters, because their publisher cannot be told. */
import { ERROR_CODES, type ErrorCode } from "../../../base/errors.ts";
import { DEAD_TOPIC_OF_SCHEMAS } from "../../../base/topic-names/topic-name.ts";
import { REFUSED_LETTERS_SINCE } from "../../cluster-version.ts";
import type { PublishCommand } from "../../command.ts";
import { type Letter, letterOf } from "../../dead-letters/letter-format.ts";
import { checkLetter, publishLetter } from "../../dead-letters/rules/publish-letter.ts";
import type { CommandResult, EffectList, Failed } from "../../effects.ts";
import { storedMessage } from "../../message.ts";
import type { Needs } from "../../needs.ts";
import type { State } from "../../state.ts";
import { type Charged, chargedUser } from "../../topics/rules/charged-user.ts";
import { type Attributed, publisherOfCommand } from "../../topics/rules/command-publisher.ts";
import { applyPublish, type Publishing, withReceipt } from "../../topics/rules/publish.ts";
import { withDelivery } from "../refused-letter.ts";

/** The messages that a command would have written to one topic, with their sender. */
export type RefusedWrite = Pick<PublishCommand, "topic" | "messages"> & Attributed & Charged;

/** The refusals that no resend would get past. The others are forbidden writes, failed conditions, or pass. */
const LASTING: ReadonlySet<ErrorCode> = new Set([
  "invalid_topic",
  "invalid_request",
  "topic_not_found",
  "too_many_topics",
  "retained_full",
]);

export function isLasting(result: { readonly kind: string }): result is Failed {
  return result.kind === "failed" && LASTING.has((result as Failed).code);
}

export function keepRefused(
  state: State,
  write: RefusedWrite,
  { code, detail: reason = ERROR_CODES[code] }: Omit<Failed, "kind">,
  effects: EffectList,
): CommandResult {
  // The client takes its message for accepted, so its packet identifier must be remembered as for any other.
  return withReceipt(state, write, effects, () => {
    const user = chargedUser(state, write);
    for (const letter of lettersOf(state, write, reason)) {
      const bytes = letter.payload.length + letter.properties.length;
      if (!state.refusals.admit(letter.publisher ?? null, write.topic, bytes)) continue;
      const stored = publishLetter(state, DEAD_TOPIC_OF_SCHEMAS, letter, effects, user);
      if (stored.kind === "failed") return stored;
    }
    return { kind: "dead-lettered", code, reason };
  });
}

/**
 * Publishes a will or a delayed message, whose publisher is not there to be told. It becomes a dead letter if it is
 * refused now, or was refused earlier for the reason `refusal`. Returns whether it was published.
 */
export function publishOrKeep(
  state: State,
  write: Publishing,
  effects: EffectList,
  refusal?: string,
): boolean {
  const result: CommandResult =
    refusal === undefined
      ? applyPublish(state, write, effects)
      : { kind: "failed", code: "invalid_request", detail: refusal };
  if (state.clusterVersion >= REFUSED_LETTERS_SINCE && isLasting(result))
    keepRefused(state, write, result, effects);
  return result.kind === "published";
}

/** Adds to `needs` what `keepRefused` stores. */
export function checkRefused(state: State, write: RefusedWrite, reason: string, needs: Needs): void {
  for (const letter of lettersOf(state, write, reason))
    checkLetter(state, DEAD_TOPIC_OF_SCHEMAS, letter, needs);
}

/**
 * Yields a dead letter for each message. These were never stored, so a letter names its own position as their id.
 * That is enough to tell whether their topic was deleted later, which erases the letter.
 */
function* lettersOf(state: State, write: RefusedWrite, reason: string): Iterable<Letter> {
  const canRedrive = state.clusterVersion >= REFUSED_LETTERS_SINCE;
  // Like a redriven message, this one keeps its expiry, so that a redrive cannot publish it too late.
  const failure = { attempt: 0, reason, isRedriven: canRedrive, keepsProperties: canRedrive };
  const publisher = publisherOfCommand(state, write);
  const topic = { id: 0, name: write.topic };
  for (const given of write.messages) {
    const { nextPosition: position, timeMs: timestampMs } = state;
    const facts = { position, offset: 0, topic, timestampMs, sessionNumber: 0, publisher };
    const message = storedMessage(canRedrive ? withDelivery(given) : given, facts);
    yield letterOf({ message, id: String(position) }, failure, state.calendar);
  }
}
