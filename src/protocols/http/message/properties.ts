/**
 * Converts MQTT 5 message properties to and from HTTP headers and JSON fields. Names and values in headers
 * are percent-encoded, because headers hold only ASCII and intermediaries may join them with commas (RFC
 * 9110, 5.3).
 */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isPrintable } from "../../../base/topic-names/topic-name.ts";
import { NO_PROPERTIES } from "../../../state-machine/command.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import {
  buildMessageProperties,
  type MessageProperties,
  readMessageProperties,
} from "../../../state-machine/message-properties.ts";
import { isTraceName } from "../../trace.ts";
import { isGuardName, ownNameOf } from "../../version-rules.ts";
import { marksIn } from "./marks.ts";

/** The headers that carry MQTT 5 properties, as capitalized in responses. Node lowercases request headers. */
export const PropertyHeader = {
  User: "Jangada-User-Property",
  ResponseTopic: "Jangada-Response-Topic",
  CorrelationData: "Jangada-Correlation-Data",
} as const;

/**
 * The response header that gives the number of message properties omitted because of the header size limit.
 */
export const OMITTED_HEADER = "Jangada-Omitted-Properties";

export const base64Text = z.string().meta({ format: "byte", contentEncoding: "base64" });

/** The OpenAPI schemas of the message property headers, for both requests and responses. */
export const propertyHeaderSchemas = {
  [PropertyHeader.User]: z
    .string()
    .optional()
    .describe(
      "An MQTT 5 user property as `name=value`, with both parts percent-encoded. For several properties, repeat the header or separate them with commas.",
    ),
  [PropertyHeader.ResponseTopic]: z
    .string()
    .optional()
    .describe("The MQTT 5 Response Topic, on which a reply is expected, percent-encoded."),
  [PropertyHeader.CorrelationData]: base64Text
    .optional()
    .describe("The MQTT 5 Correlation Data in base64, which a responder copies into its reply."),
};

/** The OpenAPI schemas of the response headers that `propertyHeaders` returns. */
export const responsePropertySchemas = {
  ...propertyHeaderSchemas,
  [OMITTED_HEADER]: z
    .string()
    .optional()
    .describe("The number of message properties omitted because they did not fit into 4 KiB of headers."),
};

const USER = "jangada-user-property";
const RESPONSE_TOPIC = "jangada-response-topic";
const CORRELATION_DATA = "jangada-correlation-data";

type Request = Pick<IncomingMessage, "headers">;

function unescaped(piece: string, header: string): string {
  if (!/^[\x21-\x7e]*$/.test(piece)) throw invalid(`${header} has characters that are not percent-encoded`);
  try {
    return decodeURIComponent(piece);
  } catch {
    throw invalid(`${header} has a malformed percent-escape`);
  }
}

/**
 * Percent-decodes part of a header value. Rejects control characters, because they would make MQTT
 * subscribers disconnect (see `isPrintable`).
 */
function decoded(piece: string, header: string): string {
  const text = unescaped(piece, header);
  if (!isPrintable(text)) throw invalid(`${header} has a control character`);
  return text;
}

/**
 * Returns a header's single value, or `undefined` if it is absent. Throws if the value contains a comma,
 * because Node joins repeated headers with commas.
 */
function single({ headers }: Request, name: string, header: string): string | undefined {
  const value = headers[name];
  if (typeof value !== "string") return undefined;
  if (value.includes(",")) throw invalid(`${header} is given once, with its commas as %2C`);
  return value;
}

function userPropertiesOf({ headers }: Request): readonly (readonly [string, string])[] {
  const header = PropertyHeader.User;
  const value = headers[USER];
  if (typeof value !== "string") return [];
  const pairs = value.split(",", limits.userPropertiesMax + 1);
  if (pairs.length > limits.userPropertiesMax) {
    throw invalid(`${header} is given at most ${limits.userPropertiesMax} times`);
  }
  return pairs.map((pair) => {
    const text = pair.trim();
    const equals = text.indexOf("=");
    if (equals === -1) throw invalid(`${header} is name=value, both percent-encoded`);
    return [decoded(text.slice(0, equals), header), decoded(text.slice(equals + 1), header)] as const;
  });
}

function responseTopicOf(request: Request): string {
  const header = PropertyHeader.ResponseTopic;
  const value = single(request, RESPONSE_TOPIC, header);
  if (value === undefined) return "";
  const topic = decoded(value, header);
  // A Response Topic must not contain wildcards (MQTT-3.3.2-14). Write permission for it is checked later,
  // when the responder publishes.
  if (topic === "" || /[+#]/.test(topic)) throw invalid(`${header} is a topic name, percent-encoded`);
  return topic;
}

function correlationDataOf(request: Request): Uint8Array | null {
  const header = PropertyHeader.CorrelationData;
  const value = single(request, CORRELATION_DATA, header);
  return value === undefined ? null : fromBase64(value, header);
}

/**
 * Decodes base64 strictly: throws `invalid_request` for characters that Node's decoder would skip. `name`
 * identifies the header or field in the error message.
 */
export function fromBase64(value: string, name: string): Uint8Array {
  const bytes = Buffer.from(value, "base64");
  if (bytes.toString("base64").replaceAll("=", "") !== value.replace(/={1,2}$/, "")) {
    throw invalid(`${name} is base64`);
  }
  return bytes;
}

/**
 * Converts the property headers of a publish request into encoded MQTT 5 properties, as in
 * `OutgoingMessage.properties`. Throws `invalid_request`.
 */
export function propertiesOf(request: Request): Uint8Array {
  const { headers } = request;
  const isBare =
    headers[USER] === undefined &&
    headers[RESPONSE_TOPIC] === undefined &&
    headers[CORRELATION_DATA] === undefined;
  if (isBare) return NO_PROPERTIES;
  const userProperties = userPropertiesOf(request);
  assertNoCondition(userProperties);
  return buildMessageProperties({
    payloadFormat: 0,
    responseTopic: responseTopicOf(request),
    correlationData: correlationDataOf(request),
    userProperties,
  });
}

/**
 * Throws `invalid_request` if a user property looks like a write condition. Only MQTT publishes can carry
 * conditions that way, so over HTTP it would be silently ignored.
 */
export function assertNoCondition(userProperties: MessageProperties["userProperties"]): void {
  const [name] = userProperties.find(([key]) => isGuardName(ownNameOf(key) ?? "")) ?? [];
  if (name !== undefined)
    throw invalid(
      `over HTTP the user property ${name.slice(0, 40)} guards nothing, so nothing was changed: use If-Match, If-None-Match, or "if" in a transaction`,
    );
}

function base64(bytes: Uint8Array): string {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("base64");
}

function marksJson(userProperties: Parameters<typeof marksIn>[0]): string {
  const { event, end } = marksIn(userProperties);
  return `${event === null ? "" : `,"event":${JSON.stringify(event)}`}${end ? ',"end":true' : ""}`;
}

/**
 * Returns a message's properties as JSON fields, each preceded by a comma: `event`, `end`, `userProperties`,
 * `responseTopic` and `correlationData`. Absent properties are omitted.
 */
export function propertiesJson({ properties }: Pick<StoredMessage, "properties">): string {
  if (properties.length === 0) return "";
  const { userProperties, responseTopic, correlationData } = readMessageProperties(properties);
  const user =
    userProperties.length === 0
      ? ""
      : `${marksJson(userProperties)},"userProperties":${JSON.stringify(userProperties)}`;
  const response = responseTopic === "" ? "" : `,"responseTopic":${JSON.stringify(responseTopic)}`;
  const correlation = correlationData === null ? "" : `,"correlationData":"${base64(correlationData)}"`;
  return `${user}${response}${correlation}`;
}

const encoded = (text: string): string => encodeURIComponent(text).replaceAll("%2F", "/");

/**
 * The user property with which a responder reports a failure in request-reply. The caller treats a reply
 * without it as a success.
 */
const ERROR_PROPERTY = "jangada-error";
/**
 * The maximum length of a reply's error text, the `jangada-error` user property, when it is sent as an HTTP
 * header. All of a message's property headers share one size limit, and truncating the text leaves a quarter
 * of that for the others.
 */
const ERROR_BYTES_MAX = (limits.propertyHeaderBytesMax * 3) / 4;

interface HeaderLine {
  readonly header: string;
  readonly value: string;
  /** The header's priority. If not all headers fit, those with a lower rank are kept first. */
  readonly rank: number;
}

const bytesOf = ({ header, value }: HeaderLine): number => header.length + value.length;

function userLine([name, text]: readonly [string, string]): HeaderLine {
  const rank = name === ERROR_PROPERTY ? 0 : name.startsWith("jangada-") ? 2 : isTraceName(name) ? 4 : 3;
  return { header: PropertyHeader.User, value: `${encoded(name)}=${encoded(text)}`, rank };
}

/**
 * Truncates a percent-encoded header value to `ERROR_BYTES_MAX` without splitting a UTF-8 character, whose
 * continuation bytes are 0x80 to 0xBF.
 */
function shortened(line: HeaderLine): HeaderLine {
  if (line.value.length <= ERROR_BYTES_MAX) return line;
  const start = line.value.slice(0, ERROR_BYTES_MAX).replace(/%.?$/, "");
  return { ...line, value: `${start.replace(/%[C-F].(?:%[89AB].)*$/, "")}...` };
}

/**
 * Converts a message's MQTT 5 properties to response headers. A client can publish with the same headers,
 * unless their values encode control characters.
 *
 * HTTP clients reject very large headers, so the total is limited to `limits.propertyHeaderBytesMax`. A
 * property that does not fit is skipped, and shorter ones are still sent.
 */
export function propertyHeaders({
  properties,
}: Pick<StoredMessage, "properties">): Readonly<Record<string, string | string[]>> {
  if (properties.length === 0) return {};
  const { userProperties, responseTopic, correlationData } = readMessageProperties(properties);
  const lines = userProperties.map(userLine);
  if (responseTopic !== "")
    lines.push({ header: PropertyHeader.ResponseTopic, value: encoded(responseTopic), rank: 1 });
  if (correlationData !== null)
    lines.push({ header: PropertyHeader.CorrelationData, value: base64(correlationData), rank: 1 });
  const kept = fitting(lines);
  const user = kept.filter(({ header }) => header === PropertyHeader.User).map(({ value }) => value);
  return {
    ...Object.fromEntries(
      kept.map(({ header, value }) => [header, header === PropertyHeader.User ? user : value]),
    ),
    ...(kept.length < lines.length && { [OMITTED_HEADER]: String(lines.length - kept.length) }),
  };
}

/**
 * Drops message property headers as needed to stay within `limits.propertyHeaderBytesMax`. Headers with a
 * lower `rank` have priority. The remaining ones keep their original order.
 */
function fitting(all: readonly HeaderLine[]): readonly HeaderLine[] {
  let remainingBytes: number = limits.propertyHeaderBytesMax;
  if (all.reduce((bytes, line) => bytes + bytesOf(line), 0) <= remainingBytes) return all;
  const lines = all.map((line) => (line.rank === 0 ? shortened(line) : line));
  const kept = new Set<HeaderLine>();
  for (const line of lines.toSorted((a, b) => a.rank - b.rank)) {
    if (bytesOf(line) > remainingBytes) continue;
    remainingBytes -= bytesOf(line);
    kept.add(line);
  }
  return lines.filter((line) => kept.has(line));
}
