/** The reason that a dead letter shows after the topic of its original message was deleted. */

import { ANY_SUFFIX, DEAD_PREFIX } from "../base/topic-names/topic-name.js";
import { EXPIRY, ORIGIN } from "../state-machine/consumers/consumer-view.js";
import type { StoredMessage } from "../state-machine/effects.js";
import { buildMessageProperties, readMessageProperties } from "../state-machine/message-properties.js";

const ERASED = "its topic was deleted, so its payload is erased";

/**
 * Maps the name of each deleted topic to the newest stream position at its deletion, so that a later topic
 * with the same name keeps its dead letters. A name that ends in `ANY_SUFFIX` stands for all topics with that
 * prefix.
 */
export type DeletedNames = ReadonlyMap<string, number>;

/**
 * Returns a dead letter without its content if the content came from a deleted topic, directly or through
 * other dead letters. Any other message is returned unchanged.
 *
 * The original message is marked as expired, so that a redrive skips it. The failure reason is replaced too,
 * because a worker may have quoted the payload in it.
 */
export function eraseDeadLetterIfDeleted(letter: StoredMessage, deleted: DeletedNames): StoredMessage {
  if (!letter.topic.name.startsWith(DEAD_PREFIX)) return letter;
  const all = readMessageProperties(letter.properties).userProperties;
  for (let at = all.length - ORIGIN.length; at >= 0; at -= ORIGIN.length) {
    const [topic = "", id = ""] = all.slice(at, at + 2).map(([, value]) => value);
    if (Number.parseInt(id, 10) <= deletedThrough(topic, deleted)) {
      const properties = buildMessageProperties({
        ...readMessageProperties(new Uint8Array()),
        userProperties: [[EXPIRY, "1"], ...all.slice(-ORIGIN.length, -1), ["jangada-reason", ERASED]],
      });
      return { ...letter, payload: new Uint8Array(), contentType: "", properties };
    }
    if (!topic.startsWith(DEAD_PREFIX)) break;
  }
  return letter;
}

/** Returns the newest position at which the topic was deleted, by name or by prefix, or 0 if it never was. */
function deletedThrough(topic: string, deleted: DeletedNames): number {
  let through = deleted.get(topic) ?? 0;
  for (let length = 1; length <= topic.length; length += 1)
    through = Math.max(through, deleted.get(topic.slice(0, length) + ANY_SUFFIX) ?? 0);
  return through;
}
