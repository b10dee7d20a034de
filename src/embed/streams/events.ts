/** Pure functions that encode messages as Server-Sent Events (WHATWG HTML, 9.2.5). */
import { isUtf8 } from "node:buffer";
import type { TopicMessage } from "jangada";
import { OLD_STREAM_KEY_TOPIC, STREAM_KEY_TOPIC } from "../../base/topic-names/topic-name.ts";
import type { StreamEvent } from "./types.ts";

/**
 * Matches event names that an app may not use: those reserved by the stream or the browser, and those that
 * would break the SSE `event:` field.
 */
const NO_NAME = /^(?:gap|deleted|binary|position|end|error|open|)$|^\s|\p{Cc}/u;
const LINE_END = /\r\n|\r|\n/g;

/**
 * Encodes one SSE event. `name` and `id` must not contain line breaks. The `send` of @fastify/sse is not
 * used: it does not treat a bare CR as a line break, as clients do, so data could inject fields. It also
 * passes data through the app's serializer.
 */
export function eventText(name: string | undefined, data: string, id?: string): string {
  const head = (name === undefined ? "" : `event: ${name}\n`) + (id === undefined ? "" : `id: ${id}\n`);
  return `${head}data: ${data.replace(LINE_END, "\ndata: ")}\n\n`;
}

/**
 * Encodes an app-defined event, whose name and data may be untrusted. Throws if the data cannot be serialized
 * as JSON.
 */
export function appEventText({ event, data }: StreamEvent, id?: string): string {
  const name = typeof event === "string" && !NO_NAME.test(event) ? event : undefined;
  if (data instanceof Uint8Array) {
    const bytes = Buffer.from(data);
    if (!isUtf8(bytes)) return eventText("binary", bytes.toString("base64"), id);
    return eventText(name, bytes.toString(), id);
  }
  const text: string | undefined = typeof data === "string" ? data : JSON.stringify(data);
  if (text === undefined) throw new TypeError("an event needs data: give { data }, or { event, data }");
  return eventText(name, text, id);
}

/** Converts a message to an event that has only its payload. An empty message gives no event. */
export function payloadEvent(message: TopicMessage): StreamEvent | undefined {
  const data = message.bytes();
  return data.length === 0 ? undefined : { data };
}

/** The fields of a record, besides its leading `id`, that a browser may see. */
const PUBLIC_FIELDS = [
  "topic",
  "offset",
  "timestamp",
  "payload",
  "payloadBase64",
  "contentType",
  "retain",
  "event",
  "end",
];

// The searches below are in the JSON text of a node's records. They cannot match within a payload or another
// string, because quotes are escaped there. A field that is not public is removed alone if it is a number.
// Otherwise the rest of its record goes with it, so a node must write the public fields first.
const fieldsOtherThan = (names: readonly string[]): RegExp =>
  new RegExp(String.raw`,"(?!(?:${names.join("|")})":)\w+":(?:\d+(?=[,}])|[^\n]*(?=\}))`, "g");
const OTHER_FIELDS = fieldsOtherThan(PUBLIC_FIELDS);
// The search also sees the fields within `publisher`, of which only `clientId` can follow a comma.
const OTHER_FIELDS_BUT_PUBLISHER = fieldsOtherThan([...PUBLIC_FIELDS, "publisher", "clientId"]);

const hasRecordOf = (text: string, topic: string): boolean =>
  text.includes(topic) && text.includes(`,"topic":"${topic}"`);

/** Returns whether any record in `text` holds the secret that signs event ids. */
export function hasSecretRecord(text: string): boolean {
  return hasRecordOf(text, STREAM_KEY_TOPIC) || hasRecordOf(text, OLD_STREAM_KEY_TOPIC);
}

/**
 * Keeps only the public fields of records, each of which ends a line. A new field is thus private by default.
 * A browser that saw a request's Response Topic, for example, could forge the reply. The publisher is public
 * only if the app has asked for it.
 */
export function publicRecords(text: string, withPublisher = false): string {
  return text.replace(withPublisher ? OTHER_FIELDS_BUT_PUBLISHER : OTHER_FIELDS, "");
}

export function parseRecord(latin1: string): ConstructorParameters<typeof TopicMessage>[0] {
  return JSON.parse(Buffer.from(latin1, "latin1").toString());
}
