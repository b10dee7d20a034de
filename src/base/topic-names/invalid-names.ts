/** Handles the invalid topic names to which clients publish, and whose messages may become dead letters. */
import { limits } from "../limits/limits.ts";
import { isTopicName } from "./topic-name.ts";

/** Matches what an MQTT client may refuse to receive in a text (MQTT 5.0, 1.5.4). */
const UNPRINTABLE = /[\p{Cc}\p{Noncharacter_Code_Point}]/gu;

/** Returns an invalid name in a form that can be logged, and sent to any subscriber. */
export function printableName(name: string): string {
  return name.slice(0, limits.topicBytesMax).toWellFormed().replace(UNPRINTABLE, "\uFFFD");
}

/**
 * Returns the name by which the permission to publish to `name` is decided. No grant names an invalid topic, so it
 * counts as if its forbidden characters were ordinary ones. A client that may write `#` may thus write `$aws/x`.
 */
export function nameToAuthorize(name: string): string {
  return isTopicName(name) ? name : name.replace(/^\$|[+#]/g, "_");
}
