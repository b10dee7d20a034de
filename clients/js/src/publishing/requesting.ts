/**
 * Publishes a request and waits for its reply. A request may have side effects, so it is retried only if it
 * certainly was not published.
 */

import { hasCode, JangadaError, withUnknownOutcome } from "../base/errors.ts";
import type { OptionChecks } from "../base/options.ts";
import type { Author } from "../credentials/author.ts";
import { jsonIn } from "../messages/payload-value.ts";
import { checked, checkSchema, type Schema } from "../messages/schema.ts";
import { withFailover } from "../requests/ask.ts";
import { Exchange, RESPONSE_MS_MAX, type Request } from "../requests/exchange.ts";
import type { Nodes } from "../requests/nodes.ts";
import { queueTimeout } from "../writes/write.ts";
import { AFTER_EARLIER, type Writer } from "../writes/writer.ts";
import {
  base64Of,
  type CallOptions,
  MESSAGE_OPTIONS,
  type Publish,
  type PublishOptions,
  publishOne,
} from "./publishing.ts";

export interface RequestOptions
  extends Pick<PublishOptions, "contentType" | "userProperties" | "qos" | "signal" | "ordered"> {
  /**
   * How long to wait for the reply, in seconds, up to 240. Defaults to 10. After this time, the request is no
   * longer delivered.
   */
  readonly timeoutSeconds?: number;
  /**
   * The topic or filter on which to wait for the reply. The first message there after the request counts as
   * the reply. Use this for devices that do not support MQTT 5 response topics.
   */
  readonly reply?: string;
  /**
   * The name of a JSON field, such as a request id, that pairs a reply with its request. A message counts as
   * the reply only if this field has the same value as in the request. Requires the `reply` option, which
   * names the topic to listen on.
   */
  readonly match?: string;
  /**
   * The id of an MQTT client that must be connected. If it is not, the request fails immediately with
   * `client_not_connected`.
   */
  readonly client?: string;
}

/** The schemas of a request and its reply. The same object can be passed to both `request` and `respond`. */
export interface RequestSchemas<
  RequestSchema extends Schema | undefined = Schema | undefined,
  ReplySchema extends Schema | undefined = Schema | undefined,
> {
  /** The schema that validates the request's payload. */
  readonly schema?: RequestSchema;
  /** The schema that validates the reply's payload. */
  readonly replySchema?: ReplySchema;
}

const { expiresSeconds: _, ...OF_MESSAGES } = MESSAGE_OPTIONS;

/**
 * The expected type of each option of `Jangada.request`, for validation at run time. It reuses the options of
 * an ordinary publish. Some of those, such as `retain`, are invalid for a request: they pass this check, and
 * the node rejects them.
 */
export const REQUEST_OPTIONS: OptionChecks<
  RequestOptions & RequestSchemas & Pick<CallOptions, "idempotencyKey">
> = {
  timeoutSeconds: "any",
  reply: "text",
  match: "text",
  client: "text",
  ...OF_MESSAGES,
  replySchema: "any",
  idempotencyKey: "text",
  signal: "an AbortSignal",
  ordered: "true or false",
};

export const REPLY_SECONDS = 10;
/** The user property that marks a reply as an error. Its value is the responder's error message. */
export const ERROR_PROPERTY = "jangada-error";

/** The reply to a request. Read its payload with `bytes()`, `text()` or `json()`. */
export class Reply {
  /**
   * The topic on which the reply arrived. It is set only if the caller chose where to listen for the reply,
   * with the request's `reply` option.
   */
  readonly topic?: string;
  readonly contentType: string | undefined;
  readonly userProperties: readonly (readonly [name: string, value: string])[];
  readonly #bytes: Uint8Array<ArrayBuffer>;

  /**
   * Builds a reply from an HTTP response's body and headers. Throws `responder_failed` if the reply reports
   * an error.
   */
  constructor(bytes: Uint8Array<ArrayBuffer>, header: (name: string) => string | null | undefined) {
    this.#bytes = bytes;
    const topic = header("jangada-topic");
    if (topic) this.topic = decodeURIComponent(topic);
    this.contentType = header("content-type") ?? undefined;
    this.userProperties = (header("jangada-user-property")?.split(",") ?? []).map((pair) => {
      const [name = "", value = ""] = pair.trim().split("=").map(decodeURIComponent);
      return [name, value];
    });
    const error = this.userProperties.find(([name]) => name === ERROR_PROPERTY);
    if (error !== undefined) throw new JangadaError("responder_failed", error[1], { mayBeDone: true });
  }

  bytes(): Uint8Array<ArrayBuffer> {
    return this.#bytes.slice();
  }

  /** Returns the payload as text. Invalid UTF-8 is replaced with U+FFFD. */
  text(): string {
    return new TextDecoder().decode(this.#bytes);
  }

  /** Parses the payload as JSON. Throws `SyntaxError` if it is not valid JSON. */
  json(): unknown {
    return jsonIn(this);
  }

  /** Returns what `JSON.stringify` writes: the fields, with `payload`, or `payloadBase64` if not UTF-8. */
  toJSON(): object {
    try {
      return { ...this, payload: new TextDecoder("utf-8", { fatal: true }).decode(this.#bytes) };
    } catch {
      return { ...this, payloadBase64: base64Of(this.#bytes) };
    }
  }
}

/**
 * Returns whether a request message may have been published even though the HTTP call failed. That is assumed
 * for every 5xx status from a proxy. Even 503 counts, because some proxies return it when they have forwarded
 * the call and then lost their connection to the node.
 */
export function mayBePublished({ code, mayBeDone }: JangadaError): boolean {
  return mayBeDone || /^(no_reply|internal|http_5\d\d)$/.test(code);
}

export async function request(
  writer: Writer,
  topic: string,
  payload: unknown,
  options: RequestOptions & RequestSchemas,
): Promise<Reply> {
  const { timeoutSeconds = REPLY_SECONDS, replySchema } = options;
  checkSchema(replySchema);
  if (!(Number.isFinite(timeoutSeconds) && timeoutSeconds > 0))
    throw new JangadaError("invalid_request", "timeoutSeconds is a number above 0");
  return writer.run(
    [topic],
    { ...options, timeoutMs: timeoutSeconds * 1_000 },
    {
      ...AFTER_EARLIER,
      // `publishOne` adds an idempotency key. Without it, the message could be published twice, because browsers
      // silently resend a POST when a keep-alive connection breaks.
      prepare: () =>
        publishOne(options.schema === undefined && payload === undefined ? "" : payload, options),
      send: (_, publish, timeoutMs, author) =>
        send(writer.nodes, author, topic, publish, { ...options, timeoutMs }),
    },
  );
}

async function send(
  nodes: Nodes,
  author: Author,
  topic: string,
  publish: Publish,
  options: RequestOptions & RequestSchemas & { readonly timeoutMs: number },
): Promise<Reply> {
  const { timeoutMs, reply, match, client, signal, replySchema } = options;
  const endsAt = performance.now() + timeoutMs;
  if (timeoutMs <= 0) throw queueTimeout();
  const attempt = async (node: URL): Promise<Reply> => {
    // Send the remaining time as this attempt's timeout, not the full timeout. Otherwise a retried request
    // could be delivered after the caller's deadline.
    const leftMs = Math.max(1, Math.ceil(endsAt - performance.now()));
    const query = { ...publish.query, topic, timeout: `${leftMs}ms`, reply, match, client };
    const responseMsMax = leftMs + RESPONSE_MS_MAX;
    try {
      const asked = { ...publish, path: "topic/requests", query, responseMsMax };
      return await author.send((credentials) => replyAt(node, { ...asked, credentials }), signal);
    } catch (failure) {
      if (!(failure instanceof JangadaError && mayBePublished(failure))) throw failure;
      // The request may have been published, so do not retry: the responder could run it twice. Switch to
      // another node for future calls, in case this one is faulty. That is unnecessary if the responder timed
      // out or failed, which is not the node's fault.
      if (!hasCode(failure, "no_reply", "responder_failed")) nodes.leave(node);
      throw withUnknownOutcome(failure);
    }
  };
  const isFinal = ({ mayBeDone }: JangadaError): boolean => mayBeDone;
  const received = await withFailover(nodes, attempt, { signal, isFinal }, timeoutMs);
  return checked(received, { schema: replySchema, signal }, "the reply").catch((failure: unknown) => {
    // The reply failed schema validation, but the request itself may have been carried out. Set the error's
    // `mayBeDone` flag, so that the caller does not assume that nothing happened.
    throw failure instanceof JangadaError ? withUnknownOutcome(failure) : failure;
  });
}

async function replyAt(node: URL, asked: Request): Promise<Reply> {
  const exchange = new Exchange(node, asked);
  try {
    const response = await exchange.begin();
    const chunks: Uint8Array<ArrayBuffer>[] = [];
    for await (const chunk of exchange.bytesOf(response)) chunks.push(chunk);
    return new Reply(new Uint8Array(await new Blob(chunks).arrayBuffer()), (name) =>
      response.headers.get(name),
    );
  } finally {
    exchange.end();
  }
}
