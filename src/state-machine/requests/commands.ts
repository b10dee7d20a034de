/** The command that answers a request. The request itself is an ordinary publish. */
import type { OutgoingMessage } from "../topics/commands.js";

/** Takes a message to the processes that wait for it. It changes no state, so a second or a late one is harmless. */
export interface ReplyCommand {
  readonly kind: "reply";
  /** The request's Response Topic; see `isReplyTopic`. */
  readonly topic: string;
  readonly message: OutgoingMessage;
}

export function replyCommand(topic: string, message: OutgoingMessage): ReplyCommand {
  return { kind: "reply", topic, message };
}
