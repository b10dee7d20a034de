/**
 * The MQTT 5 properties of a message as HTTP has them: request headers of a publish, fields of a record, response headers. Names and values are
 * percent-encoded in headers, which hold ASCII only and may be joined by commas on their way (RFC 9110, 5.3). Pure.
 */
import type { IncomingMessage } from "node:http";
import * as z from "zod";
import { invalid } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import { isPrintable } from "../../../base/topic-names/topic-name.js";
import { NO_PROPERTIES } from "../../../state-machine/command.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import {
  buildMessageProperties,
  type MessageProperties,
  readMessageProperties,
} from "../../../state-machine/message-properties.js";
import { isTraceName } from "../../trace.js";
import { isGuardName, ownNameOf } from "../../version-rules.js";
import { marksIn } from "./marks.js";

/** The spelling for responses; Node lower-cases request headers. */
export const PropertyHeader = {
  User: "Jangada-User-Property",
  ResponseTopic: "Jangada-Response-Topic",
  CorrelationData: "Jangada-Correlation-Data",
} as const;

/** Counts the properties for which the headers of a response had no room. */
export const OMITTED_HEADER = "Jangada-Omitted-Properties";

export const base64Text = z.string().meta({ format: "byte", contentEncoding: "base64" });

/** Describes the headers, in a request and in a response. */
export const propertyHeaderSchemas = {
  [PropertyHeader.User]: z
    .string()
    .optional()
    .describe("`name=value`, both percent-encoded; may come several times, or several separated by commas."),
  [PropertyHeader.ResponseTopic]: z
    .string()
    .optional()
    .describe("A topic name, percent-encoded: where an answer is expected."),
  [PropertyHeader.CorrelationData]: base64Text.optional().describe("What an answer carries back."),
};

/** Describes `propertyHeaders`. */
export const answeredPropertySchemas = {
  ...propertyHeaderSchemas,
  [OMITTED_HEADER]: z
    .string()
    .optional()
    .describe("The number of properties that did not fit into 4 KiB of headers."),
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

/** Control characters would cost MQTT subscribers their connection: see `isPrintable`. */
function decoded(piece: string, header: string): string {
  const text = unescaped(piece, header);
  if (!isPrintable(text)) throw invalid(`${header} has a control character`);
  return text;
}

/** The only value of a header; `undefined` when it is not there. Node joins several. */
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
  // MQTT-3.3.2-14. The right to publish there is checked when the responder publishes.
  if (topic === "" || /[+#]/.test(topic)) throw invalid(`${header} is a topic name, percent-encoded`);
  return topic;
}

function correlationDataOf(request: Request): Uint8Array | null {
  const header = PropertyHeader.CorrelationData;
  const value = single(request, CORRELATION_DATA, header);
  return value === undefined ? null : fromBase64(value, header);
}

/** Throws `invalid_request` where Node's decoder would skip characters. `name` is the header or field. */
export function fromBase64(value: string, name: string): Uint8Array {
  const bytes = Buffer.from(value, "base64");
  if (bytes.toString("base64").replaceAll("=", "") !== value.replace(/={1,2}$/, "")) {
    throw invalid(`${name} is base64`);
  }
  return bytes;
}

/** The properties in a publish's headers, in wire form (`OutgoingMessage.properties`). Throws `invalid_request`. */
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

/** Only over MQTT is a user property a condition. Throws `invalid_request`. */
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

/** `,"event":...,"end":true,"userProperties":[[name,value],...],"responseTopic":...,"correlationData":...`, each only if the message has it. */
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

/** By this user property a responder says that it has failed. Without it, the caller takes the reply for a success. */
const ERROR_PROPERTY = "jangada-error";
/** Leaves a quarter of the headers to the other properties. */
const ERROR_BYTES_MAX = (limits.propertyHeaderBytesMax * 3) / 4;

interface HeaderLine {
  readonly header: string;
  readonly value: string;
  /** Where there is not room for all, those of a lower rank come first. */
  readonly rank: number;
}

const bytesOf = ({ header, value }: HeaderLine): number => header.length + value.length;

function userLine([name, text]: readonly [string, string]): HeaderLine {
  const rank = name === ERROR_PROPERTY ? 0 : name.startsWith("jangada-") ? 2 : isTraceName(name) ? 4 : 3;
  return { header: PropertyHeader.User, value: `${encoded(name)}=${encoded(text)}`, rank };
}

/** Cuts between two characters: the bytes 0x80 to 0xBF continue one. */
function shortened(line: HeaderLine): HeaderLine {
  if (line.value.length <= ERROR_BYTES_MAX) return line;
  const start = line.value.slice(0, ERROR_BYTES_MAX).replace(/%.?$/, "");
  return { ...line, value: `${start.replace(/%[C-F].(?:%[89AB].)*$/, "")}...` };
}

/**
 * The headers that would publish the message with the same properties, unless an MQTT client gave them control characters. Clients take
 * only so many bytes (`limits.propertyHeaderBytesMax`), and one long property must not cost a message the others.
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

/** The lines that have room, in their order. */
function fitting(all: readonly HeaderLine[]): readonly HeaderLine[] {
  let room: number = limits.propertyHeaderBytesMax;
  if (all.reduce((bytes, line) => bytes + bytesOf(line), 0) <= room) return all;
  const lines = all.map((line) => (line.rank === 0 ? shortened(line) : line));
  const kept = new Set<HeaderLine>();
  for (const line of lines.toSorted((a, b) => a.rank - b.rank)) {
    if (bytesOf(line) > room) continue;
    room -= bytesOf(line);
    kept.add(line);
  }
  return lines.filter((line) => kept.has(line));
}
