/** Tells why a consumer cannot deliver a message that it had accepted, in words for an operator. */
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import type { Consumer } from "../../state-machine/consumers/consumer-view.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { readMessageProperties } from "../../state-machine/message-properties.ts";
import { expiryObstacle, quotedTopic } from "../queues/obstacles.ts";

const NOT_REDRIVEN = "not redriven, because ";
const FAILURE = "; its last failure: ";

/**
 * Returns why `consumer` cannot deliver `message` at `nowMs`, or `null` if it can. `isFromLetter` says whether
 * the message was reconstructed from a dead letter.
 */
export function obstacleTo(
  consumer: Consumer,
  message: StoredMessage,
  isFromLetter: boolean,
  nowMs: number,
): string | null {
  const { topic } = message;
  const expiry = expiryObstacle(message, isFromLetter, nowMs);
  if (expiry === null && consumer.reads(topic.name)) return null;
  if (expiry !== null) return expiry;
  const name = quotedTopic(message);
  return consumer.settings.filters.some((filter) => filterMatches(filter, topic.name))
    ? `the consumer may not read the topic ${name}`
    : `the consumer's filters no longer match the topic ${name}`;
}

/**
 * Returns the reason with which `letter` becomes a dead letter again, because `obstacle` prevents its redrive.
 * It repeats why the job had failed, but not the obstacle of an earlier redrive.
 */
export function keptReasonOf(letter: StoredMessage, obstacle: string): string {
  const before = readMessageProperties(letter.properties).userProperties.at(-1)?.[1] ?? "";
  const end = before.startsWith(NOT_REDRIVEN) ? before.indexOf(FAILURE) : -1;
  return NOT_REDRIVEN + obstacle + (end === -1 ? FAILURE + before : before.slice(end));
}
