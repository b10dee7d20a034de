/**
 * Parses a JSON message record (see envelope.ts) so that it can be published again. Its fields are validated
 * like the corresponding publish headers. Its id, topic, offset and timestamp are ignored.
 */

import { isUtf8 } from "node:buffer";
import { invalid } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { isPrintable } from "../../../base/topic-names/topic-name.ts";
import type { MessageContent } from "../../../state-machine/message.ts";
import { buildMessageProperties } from "../../../state-machine/message-properties.ts";
import { isGuardName } from "../../version-rules.ts";
import { checkedEventName, type Marks, withMarks } from "../message/marks.ts";
import { fromBase64 } from "../message/properties.ts";
import { assertParsable } from "../request/json-body.ts";

export type Fields = Readonly<Record<string, unknown>>;

/** Parses one JSON record into a payload, content type and properties. Throws `invalid_request`. */
export function contentOfRecord(line: Buffer): MessageContent {
  const record = fieldsIn(line);
  assertNoGuard(record);
  return contentOfFields(record);
}

export function assertNoGuard(record: Fields): void {
  // Reject a field whose name suggests a precondition, because it would not be enforced. Ignore other unknown
  // fields. Clients republish records that they have read, and those from a consumer or a newer release have
  // extra fields.
  const guard = Object.keys(record).find(isGuardName);
  if (guard === undefined) return;
  throw invalid(
    `a record cannot obey ${JSON.stringify(guard.slice(0, 40))}: leave it out, or send If-Match for the whole batch, or use POST /transactions`,
  );
}

export function contentOfFields(record: Fields): MessageContent {
  const contentType = textOf(record["contentType"] ?? "", "contentType");
  if (Buffer.byteLength(contentType) > limits.contentTypeBytesMax)
    throw invalid(`contentType is longer than ${limits.contentTypeBytesMax} bytes`);
  const payload = payloadOf(record);
  const properties = propertiesOf(record);
  const marks = marksOf(record);
  return { payload, contentType, properties: marks === null ? properties : withMarks(properties, marks) };
}

export function marksOf({ event = null, end = null }: Fields): Marks | null {
  if (event === null && end === null) return null;
  if (end !== null && typeof end !== "boolean") throw invalid("end is either true or false");
  return { event: event === null ? null : checkedEventName(event, "event"), end: end === true };
}

/**
 * The maximum length of a line that is parsed without first estimating its memory use. Any JSON of this size
 * is safe to parse.
 */
const UNMEASURED_MAX = 65_536;

export function fieldsIn(line: Buffer): Fields {
  if (!isUtf8(line)) throw invalid("a record is UTF-8; other payloads go in payloadBase64");
  const text = line.toString();
  if (text.length > UNMEASURED_MAX) assertParsable(text);
  try {
    const record = JSON.parse(text);
    return record instanceof Object ? record : {};
  } catch {
    throw invalid("a record is a JSON object on one line");
  }
}

function payloadOf({ payload, payloadBase64 }: Fields): Uint8Array {
  if (typeof payload === "string") return Buffer.from(payload);
  if (payloadBase64 === undefined) throw invalid("a record has a string as payload or payloadBase64");
  return bytesOf(payloadBase64, "payloadBase64");
}

function propertiesOf({ userProperties, responseTopic, correlationData = null }: Fields): Uint8Array {
  const topic = textOf(responseTopic ?? "", "responseTopic");
  // A Response Topic must not contain wildcards (MQTT-3.3.2-14).
  if (/[+#]/.test(topic)) throw invalid("responseTopic is a topic name, without + or #");
  const properties = buildMessageProperties({
    payloadFormat: 0,
    responseTopic: topic,
    correlationData: correlationData === null ? null : bytesOf(correlationData, "correlationData"),
    userProperties: pairsOf(userProperties ?? []),
  });
  if (properties.length > limits.messagePropertiesBytesMax)
    throw invalid(`the properties are longer than ${limits.messagePropertiesBytesMax} bytes`);
  return properties;
}

function pairsOf(value: unknown): readonly (readonly [string, string])[] {
  const isPair = (pair: unknown): boolean => Array.isArray(pair) && pair.length === 2;
  if (!Array.isArray(value) || value.length > limits.userPropertiesMax || !value.every(isPair))
    throw invalid(`userProperties is a list of at most ${limits.userPropertiesMax} pairs [name, value]`);
  return value.map(([name, text]) => [textOf(name, "a user property"), textOf(text, "a user property")]);
}

/**
 * Returns the value if it is a string without control characters, and throws otherwise. Control characters
 * would make MQTT subscribers disconnect (see `isPrintable`).
 */
export function textOf(value: unknown, name: string): string {
  if (typeof value === "string" && value.isWellFormed() && isPrintable(value)) return value;
  throw invalid(`${name} is a string without control characters`);
}

function bytesOf(value: unknown, name: string): Uint8Array {
  if (typeof value !== "string") throw invalid(`${name} is base64`);
  return fromBase64(value, name);
}
