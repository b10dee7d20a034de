/** Answers the requests of a subscription. */
import { JangadaError } from "./errors.js";
import type { Lifetime } from "./lifetime.js";
import type { TopicMessage } from "./message.js";
import type { Declared } from "./options.js";
import { CALL_OPTIONS, MESSAGE_OPTIONS, type PublishOptions } from "./publishing.js";
import type { ReplyTopicOptions } from "./reply-topics.js";
import { ERROR_PROPERTY, type RequestSchemas } from "./requesting.js";
import { type AnySchema, checked, checkSchema } from "./schema.js";
import type { LoopOptions, PendingSubscription } from "./subscription.js";

/** Its result is the reply's payload. Without one, the reply is empty. */
export type RequestHandler<Request = TopicMessage, Result = unknown> = (
  request: Request,
) => Result | Promise<Result>;

export interface ReplyOptions
  extends Pick<PublishOptions, "contentType" | "userProperties" | "qos" | "signal" | "timeoutMs">,
    ReplyTopicOptions {}

export const REPLY_OPTIONS: Declared<ReplyOptions & AnySchema> = {
  ...MESSAGE_OPTIONS,
  ...CALL_OPTIONS,
  replyTopics: "any",
};

export interface RespondOptions extends Pick<LoopOptions, "signal" | "onConnection">, ReplyTopicOptions {
  /** How many requests may be handled at a time (1,000). Further ones fail at once. */
  readonly maxOpen?: number;
  /** A request was refused, the handler has thrown, or a reply could not be published. By default the error goes to the console. */
  readonly onError?: (error: unknown, request: TopicMessage) => void;
}

/** As a promise, it resolves when the responder has ended and its open requests are answered. */
export interface Responder extends Promise<void> {
  /** Resolves once no request is missed. Rejects if the subscription is refused. */
  readonly ready: Promise<void>;
  /** Takes no more requests, and resolves when the open ones are answered. */
  close(): Promise<void>;
}

export interface Replier {
  /** Throws for a response topic that the responder must not write. */
  topicOf(request: TopicMessage): Promise<string>;
  send(
    topic: string,
    request: TopicMessage,
    payload: unknown,
    options: ReplyOptions & AnySchema,
  ): Promise<void>;
}

const OPEN_MAX = 1_000;

export function respond(
  requests: PendingSubscription<TopicMessage>,
  handler: RequestHandler,
  replier: Replier,
  options: RespondOptions & RequestSchemas,
  lifetime: Lifetime,
): Responder {
  checkSchema(options.schema);
  checkSchema(options.replySchema);
  const ended = lifetime.run(undefined, () => answerAll(requests, handler, replier, options, lifetime));
  const ready = async (): Promise<void> => {
    // Only a failure of the start counts as handled here. A later one must not go unseen.
    const opening = Promise.resolve(requests);
    opening.catch(() => ended.catch(() => undefined));
    await opening;
  };
  const close = (): Promise<void> => requests.close().then(() => ended);
  // A getter, because a promise that no one has asked for would be an unhandled rejection.
  return Object.defineProperties(ended, { ready: { get: ready }, close: { value: close } }) as Responder;
}

async function answerAll(
  requests: AsyncIterable<TopicMessage>,
  handler: RequestHandler,
  replier: Replier,
  { maxOpen = OPEN_MAX, onError = logError, schema, replySchema }: RespondOptions & RequestSchemas,
  lifetime: Lifetime,
): Promise<void> {
  const fail = async (request: TopicMessage, reason: string): Promise<void> => {
    try {
      const options = { userProperties: [[ERROR_PROPERTY, reason]], timeoutMs: 0 } as const;
      await replier.send(await replier.topicOf(request), request, reason, options);
    } catch {
      // The caller gets `no_reply`.
    }
  };
  const answer = async (request: TopicMessage): Promise<void> => {
    let isChecked = false;
    try {
      // First, so that a command that cannot be answered is not run.
      const topic = await replier.topicOf(request);
      if (schema)
        await lifetime.run(undefined, (signal) => checked(request, { schema, signal }, "the request"));
      isChecked = true;
      const result = await handler(request);
      const payload = result === undefined && replySchema === undefined ? "" : result;
      await replier.send(topic, request, payload, { schema: replySchema });
    } catch (error) {
      onError(error, request);
      // Any other error's text may hold what the caller must not see.
      const isCallers = !isChecked && error instanceof JangadaError && error.issues !== undefined;
      await fail(request, isCallers ? error.message : "the responder failed; its log has the cause");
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
