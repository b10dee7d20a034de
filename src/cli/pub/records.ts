/** Converts the JSON lines of `jangada topics export` back to requests, for `jangada pub --records`. */

import type { ImportedReading } from "../../../clients/js/src/administration/imports.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { limits } from "../../base/limits/limits.ts";
import { isPrintable } from "../../base/topic-names/topic-name.ts";
import { TIME_PROPERTY } from "../../state-machine/message-properties.ts";
import { ClientFailure } from "../base/failure.ts";
import { oneLine } from "../base/output.ts";
import { jsonOf } from "../remote/http.ts";
import { isUtf8Text } from "./normalize-lines.ts";

/**
 * One message from the JSON input of `jangada pub --records`. It has not been validated, so its fields may
 * have any type.
 */
type InputRecord = { readonly [Name in keyof Wire.Envelope | "time" | "value" | "deadLetter"]?: unknown };

/** Matches the control characters (DEL and C1) that `JSON.stringify` does not escape. */
const BARE_CONTROLS = /[\u007f-\u009f]/g;

/** Formats a JSON record as one line that is safe for a terminal and still parses to the same value. */
export function recordLine(record: string): string {
  const harmless = record.replace(BARE_CONTROLS, (bare) => `\\u00${bare.charCodeAt(0).toString(16)}`);
  return `${oneLine(harmless)}\n`;
}

/** Returns a record's payload as bytes, or `null` if the record has no payload field. */
export function payloadIn({ payload, payloadBase64 }: InputRecord): Buffer | null {
  if (typeof payload === "string") return Buffer.from(payload);
  return typeof payloadBase64 === "string" ? Buffer.from(payloadBase64, "base64") : null;
}

export interface Post {
  readonly body: Uint8Array;
  readonly headers: Readonly<Record<string, string>>;
  /**
   * Whether the message had the retain flag when it was exported. Unless `--retain` is given, the message is
   * republished without that flag, so that an old value cannot unexpectedly replace the topic's current
   * retained message.
   */
  readonly wasRetained?: boolean;
}

/** Describes why a record that is valid in MQTT cannot be published over HTTP. */
export interface Unpublishable {
  readonly unfit: string;
}

/** A line of an export that is not one of the topic's messages. A dead letter is a copy of one. */
export type OtherLine = { readonly reading: ImportedReading } | { readonly isDeadLetter: true };

/** Returns what a line holds if it is an imported reading or a dead letter, and otherwise `null`. */
export function otherLineIn(line: Uint8Array): OtherLine | null {
  if (!isUtf8Text(line)) return null;
  const { payload, payloadBase64, time, value, deadLetter } = recordIn(Buffer.from(line).toString());
  if ((payload ?? payloadBase64) !== undefined) return null;
  if (deadLetter !== undefined) return { isDeadLetter: true };
  const timeMs = typeof time === "string" && UTC_TIME.test(time) ? Date.parse(time) : Number.NaN;
  return Number.isNaN(timeMs) || value === undefined ? null : { reading: { time: timeMs, value } };
}

/** Matches a time as an export writes it. `Date.parse` would read other formats in the local time zone. */
const UTC_TIME = /^\d{4}-\d\d-\d\dT[\d:.]+Z$/;

/**
 * How many bytes of HTTP headers a publish request can use for a message's MQTT properties. The rest of the
 * node's header limit is reserved for the standard headers and for the topic in the URL, which
 * percent-encoding can triple in length.
 */
const HEADER_BYTES_MAX = limits.headerBytesMax - 3 * limits.topicBytesMax - 1_024;

/** Matches the content type that a node interprets as a batch of messages. */
export const NDJSON = /^application\/x-ndjson\b/i;

/**
 * Preserves the original time of an exported message (`line`, in JSON) that is about to be republished. It
 * copies `timestamp` to the user property `jangada-time`, which time series queries use instead of the
 * publish time. Returns `line` unchanged if it already has that property, or the maximum number of user
 * properties.
 */
export function withOwnTime(line: Uint8Array): Uint8Array {
  if (!isUtf8Text(line)) return line;
  const record = recordIn(Buffer.from(line).toString());
  const { timestamp, userProperties: pairs = [] } = record;
  const hasTime = typeof timestamp === "number" || typeof timestamp === "string";
  const hasCapacity = Array.isArray(pairs) && pairs.length < limits.userPropertiesMax;
  if (!hasTime || !hasCapacity || pairs.some((pair) => textsOf(pair)[0] === TIME_PROPERTY)) return line;
  const userProperties = [...pairs, [TIME_PROPERTY, String(timestamp)]];
  return Buffer.from(`${JSON.stringify({ ...record, userProperties })}\n`);
}

/**
 * Converts one JSON line from `jangada topics export` into the HTTP request that publishes that message
 * again, with its content type and properties. Throws `ClientFailure` with the code `input_failed` if the
 * line is invalid.
 */
export function postOf(line: Uint8Array): Post | Unpublishable {
  if (!isUtf8Text(line)) throw notOne("it is not UTF-8; save the input as UTF-8");
  const record = recordIn(Buffer.from(line).toString());
  const body = payloadIn(record);
  if (body === null) throw notOne("it has no payload");
  const { contentType, userProperties, responseTopic, correlationData } = record;
  const wasRetained = record.retain === true;
  if ((contentType ?? userProperties ?? responseTopic ?? correlationData) === undefined)
    return { body, headers: {}, wasRetained };
  if (typeof contentType === "string" && NDJSON.test(contentType))
    return { unfit: `its type is ${oneLine(contentType)}, which a node would read as a batch of messages` };
  const pairs = Array.isArray(userProperties) ? userProperties.map(textsOf) : [];
  if (![contentType, ...pairs.flat()].every((text) => typeof text !== "string" || isPrintable(text)))
    return { unfit: "its type, or a user property, has a control character" };
  const headers = Object.entries({
    "content-type": contentType,
    "jangada-user-property": pairs.map((texts) => texts.map(escaped).join("=")).join(", "),
    "jangada-response-topic": typeof responseTopic === "string" ? escaped(responseTopic) : "",
  }).filter((header): header is [string, string] => typeof header[1] === "string" && header[1] !== "");
  // Send this header even if it is empty, because empty correlation data differs from absent correlation
  // data.
  if (typeof correlationData === "string") headers.push(["jangada-correlation-data", correlationData]);
  const headerBytes = headers.reduce((sum, [name, value]) => sum + name.length + value.length, 0);
  if (pairs.length > limits.userPropertiesMax || headerBytes > HEADER_BYTES_MAX)
    return { unfit: "its properties do not fit into HTTP headers" };
  return { body, headers: Object.fromEntries(headers), wasRetained };
}

/** Returns the time that a valid input line gives its message: `jangada-time`, or else `timestamp`. */
export function timestampIn(line: Uint8Array): unknown {
  const { timestamp, userProperties } = recordIn(Buffer.from(line).toString());
  const pairs = Array.isArray(userProperties) ? userProperties.map(textsOf) : [];
  return pairs.find(([name]) => name === TIME_PROPERTY)?.[1] ?? timestamp;
}

function recordIn(line: string): InputRecord {
  try {
    return jsonOf(line);
  } catch {
    throw notOne("it is not a JSON object");
  }
}

function notOne(why: string): ClientFailure {
  return new ClientFailure("input_failed", `a line of the input cannot be published as a record: ${why}`);
}

/** Returns the name and value of an unvalidated user property as strings. */
function textsOf(pair: unknown): readonly [string, string] {
  const [name, value] = Array.isArray(pair) ? pair : [];
  return [String(name), String(value)];
}

/** Percent-encodes `text`. Lone surrogates, which cannot be encoded, become U+FFFD. */
function escaped(text: string): string {
  return encodeURIComponent(Buffer.from(text).toString());
}
