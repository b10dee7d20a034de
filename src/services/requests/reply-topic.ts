/** Generates the MQTT Response Topics for the requests that a node publishes. */
import { REPLY_PREFIX } from "../../base/topic-names/topic-name.ts";

/**
 * The reply topic prefix for requests with an idempotency key. Every process caches replies on these topics,
 * because a retry of the request may reach any process.
 */
const REPEATABLE_PREFIX = `${REPLY_PREFIX}k`;

/**
 * Returns a request's reply topic. `secret` must be unguessable, because any client that knows the topic can
 * reply.
 */
export function replyTopicOf(secret: string, hasIdempotencyKey: boolean): string {
  return (hasIdempotencyKey ? REPEATABLE_PREFIX : `${REPLY_PREFIX}n`) + secret;
}

export function isRepeatable(replyTopic: string): boolean {
  return replyTopic.startsWith(REPEATABLE_PREFIX);
}
