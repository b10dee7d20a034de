/** Defines the reply command of request-reply. The request itself is an ordinary publish. */
import type { OutgoingMessage } from "../message.ts";

/**
 * Delivers a reply to the processes that are waiting for it. It changes no state, so a duplicate or late
 * reply is harmless.
 */
export interface ReplyCommand {
  readonly kind: "reply";
  /** The request's Response Topic; see `isReplyTopic`. */
  readonly topic: string;
  readonly message: OutgoingMessage;
}

export function replyCommand(topic: string, message: OutgoingMessage): ReplyCommand {
  return { kind: "reply", topic, message };
}
