/** What is left of a dead letter once its message's topic is deleted. */

import { ANY_SUFFIX, DEAD_PREFIX } from "../base/topic-names/topic-name.js";
import { EXPIRY, ORIGIN } from "../state-machine/consumers/consumer-view.js";
import type { StoredMessage } from "../state-machine/effects.js";
import { buildMessageProperties, readMessageProperties } from "../state-machine/message-properties.js";

const ERASED = "its topic was deleted, so its payload is erased";

/**
 * The names of deleted topics, each with the newest position at its deletion. A later topic of that name keeps its
 * letters. A name that ends in `ANY_SUFFIX` stands for all topics with that prefix.
 */
export type DeletedNames = ReadonlyMap<string, number>;

/**
 * The letter without its content if that came from one of these topics, also by way of other letters; otherwise the letter itself.
 * What it stands for has expired, so a redrive skips it. The reason goes too, because a worker may quote the payload there.
 */
export function unlessErased(letter: StoredMessage, deleted: DeletedNames): StoredMessage {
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

/** The newest position at which the topic was deleted, by its name or by a prefix; 0 if it never was. */
function deletedThrough(topic: string, deleted: DeletedNames): number {
  let through = deleted.get(topic) ?? 0;
  for (let length = 1; length <= topic.length; length += 1)
    through = Math.max(through, deleted.get(topic.slice(0, length) + ANY_SUFFIX) ?? 0);
  return through;
}
