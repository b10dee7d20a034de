/**
 * Encodes a message as a JSON record, called its envelope, for history, filter streams and NDJSON. A UTF-8
 * payload is written as the string `payload`, and any other as `payloadBase64`.
 */
import { isUtf8 } from "node:buffer";
import * as z from "zod";
import type { StoredMessage, TopicRef } from "../../../state-machine/message.ts";
import type { Dates } from "../../../state-machine/stream/calendar.ts";
import { publisherJson } from "../../publisher-json.ts";
import { presenceUserSchema } from "./presence-user.ts";
import { base64Text, propertiesJson } from "./properties.ts";

export const eventId = z
  .string()
  .describe("An opaque event id, which identifies a message's position across all topics.");
export const offset = z
  .int()
  .min(0)
  .describe("The message's sequence number within its topic, contiguous from 0.");
export const timestamp = z.int().describe("A Unix timestamp in milliseconds.");

export const publisherSchema = z
  .object({
    user: z
      .string()
      .optional()
      .describe("The authenticated user. Absent unless a logged-in client published."),
    clientId: z.string().optional().describe("The MQTT client id, which the client chose. Absent over HTTP."),
    bridge: z.string().optional().describe("The name of the bridge through which the message came in."),
    broker: z.literal(true).optional().describe("Present if the broker itself published the message."),
  })
  .meta({ id: "Publisher" })
  .nullish()
  .describe("Who published the message. Present only with `publisher=true`, and null if none was recorded.");

/** The schema of the JSON message record that `envelopeJson` produces. */
export const envelopeSchema = z
  .object({
    id: eventId,
    topic: z.string(),
    offset,
    timestamp,
    payload: z
      .string()
      .optional()
      .describe("The payload as a string, if it is valid UTF-8. JSON payloads are not parsed."),
    payloadBase64: base64Text.optional().describe("The payload in base64, if it is not valid UTF-8."),
    contentType: z.string().optional(),
    retain: z
      .boolean()
      .optional()
      .describe("True if the publisher set the retain flag, and otherwise omitted."),
    publisher: publisherSchema,
    presenceUser: presenceUserSchema,
    expiresAt: z
      .int()
      .optional()
      .describe(
        "When the message expires, in milliseconds since 1970. Omitted if it has no TTL, which a publish sets with `expires`.",
      ),
    event: z
      .string()
      .optional()
      .describe("The event name, set with `?event=` or the user property `jangada-event`."),
    end: z
      .boolean()
      .optional()
      .describe(
        "True if the message marks the end of a stream, set with `?end=true` or the user property `jangada-end`.",
      ),
    userProperties: z
      .array(z.tuple([z.string(), z.string()]))
      .optional()
      .describe("The MQTT 5 user properties, as ordered `[name, value]` pairs. Names may repeat."),
    responseTopic: z.string().optional(),
    correlationData: base64Text.optional(),
  })
  .meta({ id: "Envelope" });

/** Returns a `Buffer` view of the bytes, without copying them. */
export function asBuffer(bytes: Uint8Array): Buffer {
  return bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

let lastTopic: TopicRef | null = null;
let lastTopicJson = "";

/**
 * Returns the topic's name as a JSON string. The last result is cached, because consecutive messages usually
 * have the same topic.
 */
function topicJson(topic: TopicRef): string {
  if (topic !== lastTopic) {
    lastTopicJson = JSON.stringify(topic.name);
    lastTopic = topic;
  }
  return lastTopicJson;
}

/**
 * Serializes a message as one line of JSON. `timestamp` is in milliseconds since 1970. The content type,
 * retain flag, expiry and properties appear only if the publisher set them. `id` must not need escaping.
 * `withPublisher` adds the publisher, for which the caller must have checked the reader's permission. `more`
 * holds extra JSON fields, each preceded by a comma.
 */
export function envelopeJson(
  message: StoredMessage,
  id: string,
  dates: Dates,
  withPublisher = false,
  more = "",
): string {
  const payload = asBuffer(message.payload);
  const body = isUtf8(payload)
    ? `"payload":${JSON.stringify(payload.toString("utf8"))}`
    : `"payloadBase64":"${payload.toString("base64")}"`;
  const type = message.contentType === "" ? "" : `,"contentType":${JSON.stringify(message.contentType)}`;
  const retain = message.retain ? ',"retain":true' : "";
  const publisher = withPublisher ? `,"publisher":${publisherJson(message.publisher)}` : "";
  const expiry = message.expiresAtMs === 0 ? "" : `,"expiresAt":${dates.dateOf(message.expiresAtMs)}`;
  const place = `"offset":${message.offset},"timestamp":${dates.dateOf(message.timestampMs)}`;
  return `{"id":"${id}","topic":${topicJson(message.topic)},${place},${body}${type}${retain}${publisher}${expiry}${propertiesJson(message)}${more}}`;
}
