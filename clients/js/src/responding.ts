/** Answers the requests of a subscription. */
import type { TopicMessage } from "./message.js";
import type { Payload, PublishOptions } from "./publishing.js";
import { ERROR_PROPERTY } from "./requesting.js";
import type { SubscribeOptions } from "./subscribing.js";

/** Its result is the reply's payload. Without one, the reply is empty. */
export type RequestHandler = (request: TopicMessage) => unknown;

export type ReplyOptions = Pick<
  PublishOptions,
  "contentType" | "userProperties" | "qos" | "signal" | "timeoutMs"
>;

export interface RespondOptions extends Pick<SubscribeOptions, "signal" | "onConnection"> {
  /** How many requests may be handled at a time (1,000). Further ones fail at once. */
  readonly maxOpen?: number;
  /** The handler has thrown, or a reply could not be published. By default the error goes to the console. */
  readonly onError?: (error: unknown, request: TopicMessage) => void;
}

const OPEN_MAX = 1_000;

/** Resolves when `requests` has ended and the open ones are answered. */
export async function respond(
  requests: AsyncIterable<TopicMessage>,
  handler: RequestHandler,
  reply: (request: TopicMessage, payload: Payload, options?: ReplyOptions) => Promise<void>,
  { maxOpen = OPEN_MAX, onError = logError }: RespondOptions,
): Promise<void> {
  const fail = (request: TopicMessage, reason: string): Promise<void> =>
    // If this fails too, the caller gets `no_reply`.
    reply(request, reason, { userProperties: [[ERROR_PROPERTY, reason]], timeoutMs: 0 }).catch(
      () => undefined,
    );
  const answer = async (request: TopicMessage): Promise<void> => {
    try {
      const result = await handler(request);
      await reply(request, result === undefined ? "" : result);
    } catch (error) {
      onError(error, request);
      // The error's own text may hold what the caller must not see.
      await fail(request, "the responder failed; its log has the cause");
    }
  };
  const open = new Set<Promise<void>>();
  try {
    for await (const request of requests) {
      if (request.responseTopic === undefined) continue;
      // A request that waited here could run after its caller has given up.
      if (open.size >= maxOpen) await fail(request, "the responder is busy, and did not run the request");
      else {
        const answering: Promise<void> = answer(request).finally(() => open.delete(answering));
        open.add(answering);
      }
    }
  } finally {
    await Promise.all(open);
  }
}

function logError(error: unknown, { topic }: TopicMessage): void {
  // biome-ignore lint/suspicious/noConsole: a handler's bug must neither go unseen nor end the responder.
  console.error("A request failed:", topic, error);
}
