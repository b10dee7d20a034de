/** Combines single publishes to one topic into a request for `POST /topics/:topic/records`. */

import { JangadaError } from "../base/errors.ts";
import { shaped } from "../base/shape.ts";
import { isUnloading } from "../browser/page-unload.ts";
import { topicPath } from "../requests/address.ts";
import { byteLength, type Request } from "../requests/exchange.ts";
import type * as Wire from "../wire.ts";
import { base64Of, type Publish, type Published, publishedIn, randomKey } from "./publishing.ts";

/** The maximum size of a combined request. It is below 1 MiB, the default body limit of nginx. */
export const BATCH_BYTES_MAX = 768 * 1_024;
/** An upper bound for the size of the field names and punctuation in a record. */
const RECORD_OVERHEAD_BYTES = 224;

/** Estimates the size of a publish as a record, in which the payload is base64. */
export function recordBytes({ body, headers, query }: Publish): number {
  const texts = [...Object.values(headers), query["event"]].join("");
  return RECORD_OVERHEAD_BYTES + texts.length + Math.ceil((body.length * 4) / 3);
}

/**
 * Returns whether a publish can be sent as a record. Nodes validate reserved user properties and an empty
 * response topic only in a single publish, so those are excluded.
 */
export function fitsRecord(publish: Publish): boolean {
  const { headers } = publish;
  return (
    recordBytes(publish) <= BATCH_BYTES_MAX &&
    headers["jangada-response-topic"] !== "" &&
    !/(?:^|,)jangada/i.test(headers["jangada-user-property"] ?? "")
  );
}

/** Larger headers may exceed the limit of a node or a proxy. That of nginx is 8 KiB for each. */
const HEADER_BYTES_MAX = 4 * 1_024;

/**
 * Returns whether a publish is sent as a record even when it is alone, because its properties may not fit in
 * headers. Its outcome would otherwise depend on whether it happens to share a request.
 */
export function needsRecord(publish: Publish): boolean {
  return Object.values(publish.headers).join("").length > HEADER_BYTES_MAX && fitsRecord(publish);
}

/** The options that apply to a whole request, each with its default. */
const REQUEST_DEFAULTS = Object.entries({ retain: "false", expires: undefined, qos: "1" });

/** Returns whether two publishes agree in the options that apply to a whole atomic batch. */
export function haveSameOptions(one: Publish, other: Publish): boolean {
  return REQUEST_DEFAULTS.every(
    ([name, unset]) => String(one.query[name] ?? unset) === String(other.query[name] ?? unset),
  );
}

function recordOf({ body, headers, query: { event, end } }: Publish): object {
  const type = headers["content-type"];
  const responseTopic = headers["jangada-response-topic"];
  return {
    ...payloadOf(body),
    contentType: type && textOfHeader(type),
    event: event === undefined || event === false ? undefined : String(event),
    end: String(end) === "true" || undefined,
    userProperties: headers["jangada-user-property"]
      ?.split(",")
      .map((pair) => pair.split("=").map(decodeURIComponent)),
    responseTopic: responseTopic && decodeURIComponent(responseTopic),
    correlationData: headers["jangada-correlation-data"],
  };
}

/** A page that is being left has little space, so it sends a payload as text if that is shorter. */
function payloadOf(body: Uint8Array): object {
  const payloadBase64 = base64Of(body);
  if (!isUnloading()) return { payloadBase64 };
  const payload = new TextDecoder("utf-8", { ignoreBOM: true }).decode(body);
  const isExact = !payload.includes("\uFFFD");
  return isExact && byteLength(JSON.stringify(payload)) < payloadBase64.length
    ? { payload }
    : { payloadBase64 };
}

/** Decodes a header value that has one character for each byte of UTF-8. */
function textOfHeader(value: string): string {
  return decodeURIComponent(
    value.replace(/[%\x80-\xff]/g, (byte) => `%${byte.charCodeAt(0).toString(16)}`),
  ).replace(/^ +| +$/g, "");
}

export function recordsRequest(topic: string, publishes: readonly Publish[], key: string): Request {
  const { retain, expires, qos } = publishes[0]?.query ?? {};
  const [first, ...others] = publishes.map(recordOf);
  // Nodes ignore a record's `id`. A random one makes the body unique, so that a request that reuses a key is
  // never mistaken for a retry of an earlier request with equal messages.
  const records = [{ id: randomKey(), ...first }, ...others];
  return {
    method: "POST",
    path: topicPath(topic, "/records"),
    query: { retain, expires, qos },
    headers: { "content-type": "application/x-ndjson", "idempotency-key": key },
    body: records.map((record) => JSON.stringify(record)).join("\n"),
  };
}

function separateLine(publish: Publish): string {
  // Send options as text, as in a URL. JSON would turn an invalid `NaN` into an ignored `null`.
  const [retain, expires, qos] = ["retain", "expires", "qos"].map((name) => {
    const value = publish.query[name];
    return value === undefined || value === false ? undefined : String(value);
  });
  const idempotencyKey = textOfHeader(publish.headers["idempotency-key"] ?? "");
  return JSON.stringify({ message: recordOf(publish), idempotencyKey, retain, expires, qos });
}

/** Returns the exact size of a publish in a `separateRequest`. */
export function separateLineBytes(publish: Publish): number {
  return byteLength(separateLine(publish)) + 1;
}

/** Builds a request in which each publish keeps its own idempotency key and options. */
export function separateRequest(topic: string, publishes: readonly Publish[]): Request {
  return {
    method: "POST",
    path: topicPath(topic, "/records"),
    query: { separate: true },
    headers: { "content-type": "application/x-ndjson" },
    body: publishes.map(separateLine).join("\n"),
  };
}

/** A user's publish rate limits. Zero means unlimited. */
export interface RateLimit {
  readonly publishesPerSecond: number;
  readonly bytesPerSecond: number;
}

export const UNLIMITED: RateLimit = { publishesPerSecond: 0, bytesPerSecond: 0 };

export interface BatchResponse {
  readonly results: readonly (Published | JangadaError)[];
  readonly rateLimit: RateLimit;
}

/** Parses the response to `separateRequest`, which may cover only the first messages. Throws `bad_answer`. */
export function separateResultsIn(response: unknown): BatchResponse {
  const { results, rateLimit = UNLIMITED } = shaped<Wire.PublishedSeparately>(response, { results: "array" });
  if (results.length === 0)
    throw new JangadaError("bad_answer", "the response lists no message", { mayBeDone: true });
  return {
    results: results.map((it) =>
      "code" in it ? new JangadaError(it.code, it.detail, { status: it.status }) : publishedIn(it),
    ),
    rateLimit,
  };
}

/** Splits the response into one result for each of `count` messages. Throws `bad_answer`. */
export function resultsIn(response: unknown, count: number): BatchResponse {
  const { topic, ids, firstOffset, timestamp, rateLimit } = shaped<Wire.PublishedRecords>(response, {
    topic: "string",
    ids: "array",
    firstOffset: "number",
    timestamp: "number",
  });
  if (ids.length !== count)
    throw new JangadaError("bad_answer", "the response does not list every message", { mayBeDone: true });
  return {
    results: ids.map((id, nth) => ({ topic, id, offset: firstOffset + nth, timestamp })),
    rateLimit: rateLimit ?? UNLIMITED,
  };
}
