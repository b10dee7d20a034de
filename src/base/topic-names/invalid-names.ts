/** Handles the invalid topic names to which clients publish, and whose messages may become dead letters. */
import { limits } from "../limits/limits.ts";

/** Matches what an MQTT client may refuse to receive in a text (MQTT 5.0, 1.5.4). */
const UNPRINTABLE = /[\p{Cc}\p{Noncharacter_Code_Point}]/gu;

/** Returns an invalid name in a form that can be logged, and sent to any subscriber. */
export function printableName(name: string): string {
  return name.slice(0, limits.topicBytesMax).toWellFormed().replace(UNPRINTABLE, "\uFFFD");
}
