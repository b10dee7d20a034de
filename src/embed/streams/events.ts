/** Messages as the text of server-sent events (WHATWG HTML, 9.2.5). Pure. */
import { isUtf8 } from "node:buffer";
import type { TopicMessage } from "jangada";
import type { StreamEvent } from "./types.js";

/** The names of the stream's and the browser's own events, and those that would not stay within their field. */
const NO_NAME = /^(?:gap|deleted|binary|position|end|error|open|)$|^\s|\p{Cc}/u;
const LINE_END = /\r\n|\r|\n/g;

/**
 * `name` and `id` must be free of line ends. A reader takes a bare CR for one too, which @fastify/sse does not: its `send` lets
 * data forge fields. It also passes data through the app's serializer.
 */
export function eventText(name: string | undefined, data: string, id?: string): string {
  const head = (name === undefined ? "" : `event: ${name}\n`) + (id === undefined ? "" : `id: ${id}\n`);
  return `${head}data: ${data.replace(LINE_END, "\ndata: ")}\n\n`;
}

/** An event of the app, whose parts may be a user's text. Throws for data that JSON cannot hold. */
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

/** A node's record without the MQTT properties: a response topic would let a reader answer a request. */
export function recordEvent(message: TopicMessage): StreamEvent {
  const { id, topic, offset, publishedAt, contentType, event, end, retain } = message;
  const bytes = Buffer.from(message.bytes().buffer);
  const payload = isUtf8(bytes) ? { payload: bytes.toString() } : { payloadBase64: bytes.toString("base64") };
  const marks = { event, ...(end && { end }), ...(retain && { retain }) };
  return { data: { id, topic, offset, timestamp: publishedAt.getTime(), ...payload, contentType, ...marks } };
}
