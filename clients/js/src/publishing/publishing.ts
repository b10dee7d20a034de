/** Builds publish requests from payloads and options. Does no I/O except for reading file payloads. */

import { JangadaError } from "../base/errors.ts";
import type { OptionChecks } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import { JSON_TYPE, needsStringType, STRING_TYPE, valueIn } from "../messages/payload-value.ts";
import { type AnySchema, outputOf, type Schema } from "../messages/schema.ts";
import type { Query } from "../requests/address.ts";
import type { Request } from "../requests/exchange.ts";
import type * as Wire from "../wire.ts";

/**
 * A message payload. Strings, bytes and files are sent unchanged, and any other value as JSON
 * (`application/json`).
 */
export type Payload = string | number | boolean | object | null;

/** The result of a publish: the message's topic, event id, offset and timestamp. */
export interface Published extends Wire.Published {}

/** Validates the response to a publish. Throws `bad_answer` if it is malformed. */
export function publishedIn(response: unknown): Published {
  return shaped<Published>(response, {
    topic: "string",
    id: "string",
    offset: "number",
    timestamp: "number",
  });
}

/** The result of a batch publish: the range of event ids and offsets that the messages were given. */
export interface PublishedBatch extends Wire.PublishedBatch {}

/** Validates the response to a batch publish. Throws `bad_answer` if it is malformed. */
export function batchIn(response: unknown): PublishedBatch {
  return shaped<PublishedBatch>(response, {
    topic: "string",
    count: "number",
    firstId: "string",
    lastId: "string",
    firstOffset: "number",
    lastOffset: "number",
  });
}

export interface MessageOptions {
  /**
   * Whether to store the message as the topic's retained message, for later subscribers. An empty payload
   * deletes the retained message.
   */
  readonly retain?: boolean;
  /** The SSE event name, which an `EventSource` can listen for. */
  readonly event?: string;
  /**
   * Marks the message as the end of its stream: subscriptions opened with `until: "end"` close after
   * receiving it. In a batch, only the last message is marked.
   */
  readonly end?: boolean;
  /** The message's time to live (TTL) in seconds, after which it is no longer delivered. */
  readonly expiresSeconds?: number;
  /** The maximum QoS with which MQTT subscribers receive the message. Defaults to 1. */
  readonly qos?: 0 | 1 | 2;
  /**
   * The payload's media type. Defaults to the file's type for a file, and to `application/json` for a JSON
   * value. `application/x-ndjson` is rejected, because nodes interpret it as a batch.
   */
  readonly contentType?: string;
  readonly userProperties?: readonly (readonly [name: string, value: string])[];
  /** The topic on which a reply is expected. The reply should include this message's `correlationData`. */
  readonly responseTopic?: string;
  readonly correlationData?: Uint8Array;
}

export const MESSAGE_OPTIONS: OptionChecks<MessageOptions & AnySchema> = {
  retain: "true or false",
  event: "text",
  end: "true or false",
  expiresSeconds: "a number or text",
  qos: "a number",
  contentType: "text",
  userProperties: "a list",
  responseTopic: "text",
  correlationData: "any",
  schema: "any",
};

export interface CallOptions {
  /**
   * A key that prevents duplicates: for up to a day, a second call with the same key publishes nothing. The
   * client's automatic retries are safe without it, because each call gets a random key by default. Set it if
   * your own code may repeat the call.
   */
  readonly idempotencyKey?: string;
  /** Aborts the call; the message may be published anyway. */
  readonly signal?: AbortSignal;
  /** How long the client waits for earlier writes and retries, in milliseconds. Defaults to 60,000. */
  readonly timeoutMs?: number;
  /**
   * Calls to one topic are stored in call order. With `false`, a call is instead sent immediately, in a request of
   * its own. With `true`, it stays unsent if its turn has not come when the client closes or its page is left.
   */
  readonly ordered?: boolean;
}

export const CALL_OPTIONS: OptionChecks<CallOptions> = {
  idempotencyKey: "text",
  signal: "an AbortSignal",
  timeoutMs: "a number",
  ordered: "true or false",
};

export interface PublishOptions extends MessageOptions, CallOptions {}

/** The options of `publishBatch`. There is no `contentType`, because each payload is a line of text. */
export type BatchOptions = Omit<PublishOptions, "contentType">;

/** A publish request without its URL path, which the caller adds. */
export interface Publish extends Omit<Request, "path"> {
  readonly query: Query;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Uint8Array<ArrayBuffer>;
}

const KEY_BYTES = 16;
/**
 * The number of bytes passed to each `String.fromCharCode` call. Spreading a whole payload into one call
 * would overflow the stack.
 */
const ARGUMENTS_MAX = 8_192;
const LINES_TYPE = "application/x-ndjson";
/**
 * Matches a payload that is valid in a batch publish, which sends one payload per line. It must have no line
 * break, and must not be blank, because the node would skip a blank line.
 */
const ONE_LINE = /^(?=.*[^ \t])[^\n]*[^\r\n]$/;

/**
 * Builds the request that publishes one payload. Throws `invalid_request` if the value cannot be encoded as
 * JSON or the content type is `application/x-ndjson`, and `invalid_payload` if it does not match the schema.
 */
export async function publishOne(payload: unknown, options: PublishOptions & AnySchema): Promise<Publish> {
  const { bytes, type } = await encodePayload(payload, options);
  const contentType = options.contentType ?? type;
  if (contentType?.split(";")[0]?.trim().toLowerCase() === LINES_TYPE) {
    throw new JangadaError(
      "invalid_request",
      `nodes treat ${LINES_TYPE} as one message per line: use publishBatch, or another type`,
    );
  }
  return publish(bytes, contentType, options);
}

/**
 * Builds the request that publishes several payloads atomically, one per line. Throws `invalid_request` for
 * bytes, files, and text that is not a single line.
 */
export async function publishLines(
  payloads: readonly unknown[],
  options: BatchOptions & AnySchema,
): Promise<Publish> {
  const { schema, signal } = options;
  const lines = payloads.map((payload) => textOf(payload, schema));
  const wrong = lines.findIndex((line) => !ONE_LINE.test(line));
  if (wrong !== -1) {
    throw new JangadaError(
      "invalid_request",
      `payload ${wrong} is not one line of text: publish it by itself`,
    );
  }
  if (schema !== undefined)
    for (const [nth, line] of lines.entries()) await outputOf(schema, line, `payload ${nth}`, signal);
  const request = publish(asBytes(lines.join("\n")), LINES_TYPE, options);
  return {
    ...request,
    query: { ...request.query, strings: schema === undefined ? stringsAmong(payloads) : undefined },
  };
}

/** Tells the node which lines get `STRING_TYPE`, with a hexadecimal digit for four lines, the first in bit 0. */
function stringsAmong(payloads: readonly unknown[]): string | undefined {
  const digits: number[] = [];
  for (const [nth, payload] of payloads.entries())
    if (typeof payload === "string" && needsStringType(payload))
      digits[nth >> 2] = (digits[nth >> 2] ?? 0) | (1 << (nth & 3));
  return Array.from(digits, (digit = 0) => digit.toString(16)).join("") || undefined;
}

function publish(
  body: Uint8Array<ArrayBuffer>,
  contentType: string | undefined,
  options: PublishOptions,
): Publish {
  const {
    retain,
    expiresSeconds,
    qos,
    userProperties = [],
    responseTopic,
    correlationData,
    signal,
  } = options;
  const headers = keyHeader(options);
  if (contentType !== undefined && contentType !== "") headers["content-type"] = headerOf(contentType);
  if (userProperties.length > 0) {
    const pairs = userProperties.map((pair) => pair.map(encodeURIComponent).join("="));
    headers["jangada-user-property"] = pairs.join(",");
  }
  if (responseTopic !== undefined) headers["jangada-response-topic"] = encodeURIComponent(responseTopic);
  if (correlationData !== undefined) headers["jangada-correlation-data"] = base64Of(correlationData);
  return {
    method: "POST",
    query: { retain, expires: expiresSeconds, qos, event: options.event, end: options.end },
    headers,
    body,
    signal,
  };
}

export function keyHeader({ idempotencyKey }: CallOptions): Record<string, string> {
  return { "idempotency-key": headerOf(idempotencyKey ?? randomKey()) };
}

interface EncodedPayload {
  readonly bytes: Uint8Array<ArrayBuffer>;
  /**
   * The media type to send if the caller sets no `contentType`, such as `application/json` for a JSON value.
   */
  readonly type?: string;
}

/**
 * Serializes a payload: a string as it is, and anything else as JSON.
 *
 * With a `schema`, a string that is itself valid JSON is quoted too. Subscribers with a schema parse payloads
 * as JSON, so they would otherwise read the string "12" as the number 12.
 */
function textOf(payload: unknown, schema: Schema | undefined): string {
  if (schema !== undefined && payload === undefined) return "";
  const isText = typeof payload === "string" && (schema === undefined || valueIn(payload) === payload);
  return isText ? payload : jsonOf(payload);
}

/**
 * Encodes a payload as bytes, and validates it if there is a schema. The serialized form is validated,
 * because that is what subscribers receive: a `Date`, for example, has become a string. The payload is sent
 * without the schema's transformations, so that subscribers do not apply them a second time.
 */
export async function encodePayload(
  payload: unknown,
  { schema, signal }: AnySchema & Pick<CallOptions, "signal">,
): Promise<EncodedPayload> {
  if (schema !== undefined) {
    const text = textOf(payload, schema);
    await outputOf(schema, text, "the payload", signal);
    return { bytes: asBytes(text), ...(text !== "" && text !== payload && { type: JSON_TYPE }) };
  }
  if (payload instanceof Blob) {
    return { bytes: new Uint8Array(await payload.arrayBuffer()), type: payload.type };
  }
  const bytes = bytesOf(payload);
  if (bytes === undefined) return { bytes: asBytes(jsonOf(payload)), type: JSON_TYPE };
  return typeof payload === "string" && needsStringType(payload) ? { bytes, type: STRING_TYPE } : { bytes };
}

/** Returns a copy of a string or binary payload as bytes, or `undefined` for any other type. */
function bytesOf(payload: unknown): Uint8Array<ArrayBuffer> | undefined {
  if (typeof payload === "string") return asBytes(payload);
  if (payload instanceof ArrayBuffer) return new Uint8Array(payload).slice();
  if (!ArrayBuffer.isView(payload)) return undefined;
  return new Uint8Array(payload.buffer, payload.byteOffset, payload.byteLength).slice();
}

function asBytes(text: string): Uint8Array<ArrayBuffer> {
  return new TextEncoder().encode(text);
}

export function jsonOf(payload: unknown): string {
  // Reject binary data and files. `JSON.stringify` would not throw, but would silently garble them, for
  // example as `{}`.
  const isJsonValue = !(
    payload instanceof Blob ||
    payload instanceof ArrayBuffer ||
    ArrayBuffer.isView(payload)
  );
  let cause: unknown;
  try {
    const json: string | undefined = isJsonValue ? JSON.stringify(payload) : undefined;
    if (json !== undefined) return json;
  } catch (error) {
    // `JSON.stringify` throws on circular structures and bigints.
    cause = error;
  }
  const message = "a payload is neither text nor a value that JSON can represent";
  throw new JangadaError("invalid_request", message, { cause });
}

export function base64Of(bytes: Uint8Array): string {
  let binary = "";
  for (let at = 0; at < bytes.length; at += ARGUMENTS_MAX)
    binary += String.fromCharCode(...bytes.subarray(at, at + ARGUMENTS_MAX));
  return btoa(binary);
}

/**
 * Encodes text as a UTF-8 header value with one character per byte, which is how `fetch` sends it. Throws
 * `invalid_request` for control characters, which a header cannot carry.
 */
function headerOf(text: string): string {
  // Printable ASCII needs no encoding, which would otherwise be a tenth of the cost of a batched publish.
  if (/^[ -~]*$/.test(text)) return text;
  if (/\p{Cc}/u.test(text)) {
    throw new JangadaError(
      "invalid_request",
      "a content type, or an idempotency key, has a control character",
    );
  }
  return String.fromCharCode(...asBytes(text));
}

/**
 * Returns a random idempotency key. Avoids `crypto.randomUUID`, which browsers provide only on HTTPS and
 * localhost.
 */
export function randomKey(): string {
  return base64Of(crypto.getRandomValues(new Uint8Array(KEY_BYTES)));
}
