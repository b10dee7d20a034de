/** Tells why no queue can deliver a message any more, in words for an operator. */
import type { StoredMessage } from "../../state-machine/message.ts";
import { readMessageProperties } from "../../state-machine/message-properties.ts";

/** The length at which a topic's name is cut, so that a dead letter's reason has space for its failure too. */
const TOPIC_LENGTH_MAX = 100;

export function quotedTopic({ topic }: StoredMessage): string {
  return JSON.stringify(topic.name.slice(0, TOPIC_LENGTH_MAX));
}

/**
 * Returns why `message` has expired at `nowMs`, or `null` if it has not. `isFromLetter` says whether the message
 * was reconstructed from a dead letter.
 */
export function expiryObstacle(message: StoredMessage, isFromLetter: boolean, nowMs: number): string | null {
  const { expiresAtMs, properties } = message;
  if (expiresAtMs === 0 || expiresAtMs > nowMs) return null;
  // Only two kinds of dead letter expire: a request, and one whose content was erased with its topic.
  return isFromLetter && readMessageProperties(properties).responseTopic === ""
    ? `its payload was erased when the topic ${quotedTopic(message)} was deleted`
    : "the message has expired";
}
