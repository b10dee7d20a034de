/** Erases the payloads and publishers of dead letters whose original topic was deleted. */

import { ANY_SUFFIX, DEAD_PREFIX } from "../base/topic-names/topic-name.ts";
import { EXPIRY, ORIGIN } from "../state-machine/dead-letters/letter-format.ts";
import type { StoredMessage } from "../state-machine/message.ts";
import { copyMessage } from "../state-machine/message.ts";
import { buildMessageProperties, readMessageProperties } from "../state-machine/message-properties.ts";

/** The text that replaces a dead letter's failure reason once the original message's topic is deleted. */
const ERASED = "its topic was deleted, so its payload is erased";

type UserProperties = readonly (readonly [name: string, value: string])[];

/**
 * The deleted topics whose messages must also be erased from dead letters. Maps each topic name to the newest
 * stream position at the time of deletion. Later messages belong to a new topic with the same name, and are
 * not erased. A name that ends in `ANY_SUFFIX` stands for all topics with that prefix.
 */
export type DeletedNames = ReadonlyMap<string, number>;

/**
 * Erases the content of a dead letter, the copy of a message that a consumer failed to process, if the
 * original message's topic was deleted. This includes a dead letter of such a dead letter. Any other message
 * is returned unchanged.
 *
 * The result marks the original as expired, so that it is skipped when dead letters are retried. The failure
 * reason is replaced too, because it may quote the payload.
 */
export function eraseDeadLetterIfDeleted(letter: StoredMessage, deleted: DeletedNames): StoredMessage {
  const origin = originIfDeleted(letter, deleted);
  if (origin === null) return letter;
  const properties = buildMessageProperties({
    ...readMessageProperties(new Uint8Array()),
    userProperties: [[EXPIRY, "1"], ...origin.slice(0, -1), ["jangada-reason", ERASED]],
  });
  return copyMessage(letter, { payload: new Uint8Array(), contentType: "", properties, publisher: null });
}

/** Returns whether the deletion of these topics erases a dead letter that has not been erased before. */
export function losesPayload(letter: StoredMessage, deleted: DeletedNames): boolean {
  const origin = originIfDeleted(letter, deleted);
  return origin !== null && !isErasedLetter(origin);
}

/** Returns whether these user properties are those of a dead letter whose payload has been erased. */
export function isErasedLetter(userProperties: UserProperties): boolean {
  return userProperties.at(-1)?.[1] === ERASED;
}

/**
 * Yields the topic and event id of the message that a dead letter copies, given the letter's user properties.
 * If that message was a dead letter too, its own origin follows.
 */
export function* originsOfLetter(userProperties: UserProperties): Iterable<readonly [string, string]> {
  for (let at = userProperties.length - ORIGIN.length; at >= 0; at -= ORIGIN.length) {
    const [topic = "", id = ""] = userProperties.slice(at, at + 2).map(([, value]) => value);
    yield [topic, id];
    if (!topic.startsWith(DEAD_PREFIX)) return;
  }
}

/** Returns the user properties that describe a dead letter's origin, or `null` unless that was deleted. */
function originIfDeleted(letter: StoredMessage, deleted: DeletedNames): UserProperties | null {
  if (!letter.topic.name.startsWith(DEAD_PREFIX)) return null;
  const all = readMessageProperties(letter.properties).userProperties;
  for (const [topic, id] of originsOfLetter(all))
    if (Number.parseInt(id, 10) <= deletedThrough(topic, deleted)) return all.slice(-ORIGIN.length);
  return null;
}

/** Returns the newest position at which the topic was deleted, by name or by prefix, or 0 if it never was. */
function deletedThrough(topic: string, deleted: DeletedNames): number {
  let through = deleted.get(topic) ?? 0;
  for (let length = 1; length <= topic.length; length += 1)
    through = Math.max(through, deleted.get(topic.slice(0, length) + ANY_SUFFIX) ?? 0);
  return through;
}
