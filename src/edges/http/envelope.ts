/**
 * The envelope: a message as a JSON record, for history, filter streams and NDJSON. `payload` is the payload as a
 * string; bytes that are not UTF-8 come as `payloadBase64`.
 */
import { isUtf8 } from "node:buffer";
import type { StoredMessage, TopicRef } from "../../state-machine/effects.js";
import { propertiesJson } from "./properties.js";

/** The same bytes as a Buffer, without a copy. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

let lastTopic: TopicRef | null = null;
let lastTopicJson = "";

/** The topic's name as JSON. Neighbours in a batch mostly share a topic, so the last one is remembered. */
function topicJson(topic: TopicRef): string {
  if (topic !== lastTopic) {
    lastTopicJson = JSON.stringify(topic.name);
    lastTopic = topic;
  }
  return lastTopicJson;
}

/**
 * The envelope on one line. `timestamp` is milliseconds since 1970; content type, retain flag and properties appear
 * only if the publisher gave them. `id` must need no escaping.
 */
export function envelopeJson(message: StoredMessage, id: string): string {
  const payload = asBuffer(message.payload);
  const body = isUtf8(payload)
    ? `"payload":${JSON.stringify(payload.toString("utf8"))}`
    : `"payloadBase64":"${payload.toString("base64")}"`;
  const type = message.contentType === "" ? "" : `,"contentType":${JSON.stringify(message.contentType)}`;
  const retain = message.retain ? ',"retain":true' : "";
  const place = `"offset":${message.offset},"timestamp":${message.timestampMs}`;
  return `{"id":"${id}","topic":${topicJson(message.topic)},${place},${body}${type}${retain}${propertiesJson(message)}}`;
}
