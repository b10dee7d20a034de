/** The Response Topics that a node makes for its requests. */
import { REPLY_PREFIX } from "../../base/topic-names/topic-name.js";

/** Tells every process to remember the reply, because a repeat of the request may come to any of them. */
const REPEATABLE_PREFIX = `${REPLY_PREFIX}k`;

/** `secret` must be unguessable: a client that knows the topic can answer. */
export function replyTopicOf(secret: string, hasIdempotencyKey: boolean): string {
  return (hasIdempotencyKey ? REPEATABLE_PREFIX : `${REPLY_PREFIX}n`) + secret;
}

export function isRepeatable(replyTopic: string): boolean {
  return replyTopic.startsWith(REPEATABLE_PREFIX);
}
