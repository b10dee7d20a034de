/** Turns a payload and its options into a request. Pure, except for reading files. */
import { JangadaError } from "./errors.js";
import type { Request } from "./exchange.js";
import type { Declared } from "./options.js";
import { type AnySchema, outputOf, type Schema, valueIn } from "./schema.js";
import { shaped } from "./shape.js";
import type * as Wire from "./wire.js";

/** Text, bytes and files are sent unchanged, anything else as JSON (`application/json`). */
export type Payload = string | number | boolean | object | null;

/** The position of a published message. */
export interface Published extends Wire.Published {}

/** Throws `bad_answer`. */
export function publishedIn(answer: unknown): Published {
  return shaped<Published>(answer, { topic: "string", id: "string", offset: "number", timestamp: "number" });
}

/** The positions of messages that were committed together. */
export interface PublishedBatch extends Wire.PublishedBatch {}

/** Throws `bad_answer`. */
export function batchIn(answer: unknown): PublishedBatch {
  return shaped<PublishedBatch>(answer, {
    topic: "string",
    count: "number",
    firstId: "string",
    lastId: "string",
    firstOffset: "number",
    lastOffset: "number",
  });
}

export interface MessageOptions {
  /** Keeps the message for later subscribers; an empty payload deletes the topic's retained message. */
  readonly retain?: boolean;
  /** The message's name, by which an `EventSource` can listen. */
  readonly event?: string;
  /** Marks the message, or the last of a batch, as the one that ends subscriptions with `until: "end"`. */
  readonly end?: boolean;
  /** Seconds after which the message is no longer delivered. */
  readonly expiresSeconds?: number;
  /** The QoS that MQTT subscribers see at most (1). */
  readonly qos?: 0 | 1 | 2;
  /**
   * Media type; by default a file's own, or `application/json` for a JSON value. `application/x-ndjson` is
   * refused, since nodes take it for a batch.
   */
  readonly contentType?: string;
  readonly userProperties?: readonly (readonly [name: string, value: string])[];
  /** The topic for a response, which should carry `correlationData` back. */
  readonly responseTopic?: string;
  readonly correlationData?: Uint8Array;
}

export const MESSAGE_OPTIONS: Declared<MessageOptions & AnySchema> = {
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
   * A repeat with the same key publishes nothing. Each call generates a key for its own retries; pass one to
   * make separate calls idempotent too.
   */
  readonly idempotencyKey?: string;
  /** Aborts the call; the message may be published anyway. */
  readonly signal?: AbortSignal;
  /** How long the client retries, milliseconds (60,000). */
  readonly timeoutMs?: number;
}

export const CALL_OPTIONS: Declared<CallOptions> = {
  idempotencyKey: "text",
  signal: "an AbortSignal",
  timeoutMs: "a number",
};

export interface PublishOptions extends MessageOptions, CallOptions {}

/** A batch has no media type: each payload is a line of text. */
export type BatchOptions = Omit<PublishOptions, "contentType">;

/** A request that lacks only its path. */
export type Publish = Omit<Request, "path">;

const KEY_BYTES = 16;
/** A whole payload as the arguments of one call would overflow the stack. */
const ARGUMENTS_MAX = 8_192;
const LINES_TYPE = "application/x-ndjson";
/** A line of its own that nodes do not leave out as blank. */
const ONE_LINE = /^(?=.*[^ \t])[^\n]*[^\r\n]$/;

/** Throws `invalid_request` for a value that JSON cannot represent, and for the media type of batches; and `invalid_payload`. */
export async function publishOne(payload: unknown, options: PublishOptions & AnySchema): Promise<Publish> {
  const { bytes, type } = await written(payload, options);
  const contentType = options.contentType ?? type;
  if (contentType?.split(";")[0]?.trim().toLowerCase() === LINES_TYPE) {
    throw new JangadaError(
      "invalid_request",
      `nodes take ${LINES_TYPE} for a message a line: use publishBatch, or another type`,
    );
  }
  return publish(bytes, contentType, options);
}

/** Publishes several payloads that are committed together. Throws `invalid_request` for bytes and files, and for text that is not one line. */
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
  return publish(asBytes(lines.join("\n")), LINES_TYPE, options);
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

interface Written {
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** The payload's default media type. */
  readonly type?: string;
}

/** With a schema, text that its readers would take for another value, such as "12", goes as JSON. */
function textOf(payload: unknown, schema: Schema | undefined): string {
  if (schema !== undefined && payload === undefined) return "";
  const isText = typeof payload === "string" && (schema === undefined || valueIn(payload) === payload);
  return isText ? payload : jsonOf(payload);
}

/**
 * A schema checks the payload as its readers will get it, in which a date has become text. Its output is not sent,
 * because readers would transform it a second time.
 */
export async function written(
  payload: unknown,
  { schema, signal }: AnySchema & Pick<CallOptions, "signal">,
): Promise<Written> {
  if (schema !== undefined) {
    const text = textOf(payload, schema);
    await outputOf(schema, text, "the payload", signal);
    return { bytes: asBytes(text), ...(text !== "" && text !== payload && { type: "application/json" }) };
  }
  if (payload instanceof Blob) {
    return { bytes: new Uint8Array(await payload.arrayBuffer()), type: payload.type };
  }
  const bytes = bytesOf(payload);
  return bytes === undefined ? { bytes: asBytes(jsonOf(payload)), type: "application/json" } : { bytes };
}

/** `undefined` unless the payload is text or bytes. */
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
  // JSON.stringify accepts bytes and files but loses their content.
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
    // A circular structure, or a bigint.
    cause = error;
  }
  const message = "a payload is neither text nor anything that JSON can say";
  throw new JangadaError("invalid_request", message, { cause });
}

export function base64Of(bytes: Uint8Array): string {
  let binary = "";
  for (let at = 0; at < bytes.length; at += ARGUMENTS_MAX)
    binary += String.fromCharCode(...bytes.subarray(at, at + ARGUMENTS_MAX));
  return btoa(binary);
}

/**
 * `fetch` sends each character as one byte, so the text is encoded as UTF-8 first. Throws `invalid_request`
 * for characters that a header cannot carry.
 */
function headerOf(text: string): string {
  if (/\p{Cc}/u.test(text)) {
    throw new JangadaError(
      "invalid_request",
      "a content type, or an idempotency key, has a control character",
    );
  }
  return String.fromCharCode(...asBytes(text));
}

/** Not crypto.randomUUID, which pages have on https and localhost alone. */
export function randomKey(): string {
  return base64Of(crypto.getRandomValues(new Uint8Array(KEY_BYTES)));
}
