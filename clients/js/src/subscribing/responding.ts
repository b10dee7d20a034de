/** Implements `Jangada.respond`, which replies to the requests that arrive on a subscription. */
import { JangadaError } from "../base/errors.ts";
import type { Lifetime } from "../base/lifetime.ts";
import type { OptionChecks } from "../base/options.ts";
import { warn } from "../base/warnings.ts";
import type { PublisherOptions, TopicMessage } from "../messages/message.ts";
import { type AnySchema, checked, checkSchema, type WithTopics } from "../messages/schema.ts";
import { CALL_OPTIONS, MESSAGE_OPTIONS, type PublishOptions } from "../publishing/publishing.ts";
import { ERROR_PROPERTY, type RequestSchemas } from "../publishing/requesting.ts";
import type { ReplyTopicOptions } from "./reply-topics.ts";
import type { LoopOptions, PendingSubscription } from "./subscription.ts";

/**
 * A function that handles a request and returns the reply's payload. If it returns nothing, the reply is
 * empty.
 */
export type RequestHandler<Request = TopicMessage, Result = unknown> = (
  request: Request,
) => Result | Promise<Result>;

export interface ReplyOptions
  extends Pick<PublishOptions, "contentType" | "userProperties" | "qos" | "signal" | "timeoutMs">,
    ReplyTopicOptions {}

export const REPLY_OPTIONS: OptionChecks<ReplyOptions & AnySchema> = {
  ...MESSAGE_OPTIONS,
  ...CALL_OPTIONS,
  replyTopics: "any",
};

export interface RespondOptions
  extends Pick<LoopOptions, "signal" | "onConnection">,
    ReplyTopicOptions,
    PublisherOptions {
  /**
   * The maximum number of requests to handle concurrently. Defaults to 1,000. Additional requests fail
   * immediately.
   */
  readonly maxOpen?: number;
  /**
   * Called when an incoming request cannot be answered: its payload or response topic is invalid, the handler
   * throws, or the reply cannot be published. By default, the error is logged to the console.
   */
  readonly onError?: (error: unknown, request: TopicMessage) => void;
}

/**
 * A running responder. It is also a promise that resolves when the responder has stopped and has replied to
 * all requests in progress.
 */
export interface Responder extends Promise<void> {
  /**
   * Resolves once the responder is subscribed, so that it receives all later requests. Rejects if the
   * subscription fails.
   */
  readonly ready: Promise<void>;
  /** Stops accepting requests, and resolves when all requests in progress have been replied to. */
  close(): Promise<void>;
}

export interface Replier {
  /** Returns the request's response topic. Throws if the responder must not publish to that topic. */
  topicOf(request: TopicMessage): Promise<string>;
  send(request: TopicMessage, payload: unknown, options: ReplyOptions & AnySchema): Promise<void>;
}

const OPEN_MAX = 1_000;

export function respond(
  requests: PendingSubscription<TopicMessage>,
  handler: RequestHandler,
  replier: Replier,
  options: RespondOptions & RequestSchemas & WithTopics,
  lifetime: Lifetime,
): Responder {
  checkSchema(options.schema);
  checkSchema(options.replySchema);
  const ended = lifetime.run(undefined, () => replyToAll(requests, handler, replier, options, lifetime));
  const ready = async (): Promise<void> => {
    // A failure to subscribe rejects two promises: `ready`, and `ended`, which settles when the responder
    // stops. The caller sees the error through `ready`, so keep `ended` from causing an unhandled rejection.
    // Errors after a successful subscribe are not suppressed, because only `ended` reports them.
    const opening = Promise.resolve(requests);
    opening.catch(() => ended.catch(() => undefined));
    await opening;
  };
  const close = (): Promise<void> => requests.close().then(() => ended);
  // Create the `ready` promise only when the caller reads it. It rejects if subscribing fails, which would be
  // an unhandled rejection for a caller that never uses it.
  return Object.defineProperties(ended, { ready: { get: ready }, close: { value: close } }) as Responder;
}

async function replyToAll(
  requests: AsyncIterable<TopicMessage>,
  handler: RequestHandler,
  replier: Replier,
  {
    maxOpen = OPEN_MAX,
    onError = logError,
    schema,
    replySchema,
    topics,
  }: RespondOptions & RequestSchemas & WithTopics,
  lifetime: Lifetime,
): Promise<void> {
  const fail = async (request: TopicMessage, reason: string): Promise<void> => {
    try {
      const options = { userProperties: [[ERROR_PROPERTY, reason]], timeoutMs: 0 } as const;
      await replier.topicOf(request);
      await replier.send(request, reason, options);
    } catch {
      // The error reply could not be sent, so the requester will time out with `no_reply`.
    }
  };
  const handle = async (request: TopicMessage): Promise<void> => {
    let isChecked = false;
    try {
      // Check that replying on the request's response topic is allowed. Do so before running the handler, so
      // that it does no work whose result cannot be sent.
      await replier.topicOf(request);
      if (schema ?? topics)
        await lifetime.run(undefined, (signal) =>
          checked(request, { schema, topics, signal }, "the request"),
        );
      isChecked = true;
      const result = await handler(request);
      const payload = result === undefined && replySchema === undefined ? "" : result;
      await replier.send(request, payload, { schema: replySchema });
    } catch (error) {
      onError(error, request);
      // If the request's payload failed schema validation, send the validation error as the reply. For any
      // other error, send a generic text, so that internal details do not leak to the requester.
      const isCallers = !isChecked && error instanceof JangadaError && error.issues !== undefined;
      await fail(request, isCallers ? error.message : "the responder failed; its log has the cause");
    }
  };
  const open = new Set<Promise<void>>();
  try {
    for await (const request of requests) {
      if (request.responseTopic === undefined) continue;
      // Reject excess requests instead of queueing them, because a queued request could run after its
      // requester has timed out.
      if (open.size >= maxOpen) await fail(request, "the responder is busy, and did not run the request");
      else {
        const handling: Promise<void> = handle(request).finally(() => open.delete(handling));
        open.add(handling);
      }
    }
  } finally {
    await Promise.all(open);
  }
}

/** A responder goes on after a gap, because those requests have timed out long ago. */
export function warnOfMissedRequests(): void {
  warn("a responder has missed requests that are no longer stored, and goes on with newer ones");
}

function logError(error: unknown, { topic }: TopicMessage): void {
  // biome-ignore lint/suspicious/noConsole: a handler's bug must neither go unseen nor end the responder.
  console.error("A request failed:", topic, error);
}
