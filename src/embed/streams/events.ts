/** Pure functions that encode messages as Server-Sent Events (WHATWG HTML, 9.2.5). */
import { isUtf8 } from "node:buffer";
import type { TopicMessage } from "jangada";
import type { StreamEvent } from "./types.js";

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

/**
 * The default conversion of a message to an SSE event, used unless the app supplies a `toEvent` callback. The
 * event's data is the message as JSON, as in the broker's own SSE API. Most MQTT properties are left out,
 * because a browser that saw a request's Response Topic could forge the reply.
 */
export function recordEvent(message: TopicMessage): StreamEvent {
  const { id, topic, offset, publishedAt, contentType, event, end, retain } = message;
  const bytes = Buffer.from(message.bytes().buffer);
  const payload = isUtf8(bytes) ? { payload: bytes.toString() } : { payloadBase64: bytes.toString("base64") };
  const marks = { event, ...(end && { end }), ...(retain && { retain }) };
  return { data: { id, topic, offset, timestamp: publishedAt.getTime(), ...payload, contentType, ...marks } };
}
