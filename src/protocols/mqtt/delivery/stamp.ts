/** The user properties by which a client tells a stored message from a live one, and learns its time. */
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { Match } from "../../../topics/filter-set.js";
import { Property } from "../packets/properties.js";
import type { DeliveryOptions } from "./context.js";

/** The message with its time and event id after the publisher's properties; unchanged if they would make it too large for the client. */
export function stamped(
  { context, level, packetBytesMax }: DeliveryOptions,
  message: StoredMessage,
  match: Match,
): StoredMessage {
  // By name, because a retained message has getters, which a spread would miss.
  const { position, offset, topic, timestampMs, payload, contentType, qos, retain, expiresAtMs, publisher } =
    message;
  const stamp =
    pair("jangada-timestamp", String(timestampMs)) + pair("jangada-id", context.broker.eventId(position));
  const properties = Buffer.allocUnsafe(message.properties.length + stamp.length);
  properties.set(message.properties);
  properties.write(stamp, message.properties.length, "latin1");
  const copy = {
    position,
    offset,
    topic,
    timestampMs,
    payload,
    contentType,
    qos,
    retain,
    expiresAtMs,
    properties,
    publisher,
  };
  if (packetBytesMax === Number.POSITIVE_INFINITY) return copy;
  const head = context.encoders[level].head(copy, match, false, null, 0);
  return head.length + payload.length <= packetBytesMax ? copy : message;
}

/** A user property (MQTT 5.0, 1.5.7) with one character for each byte. Both texts are ASCII, and shorter than 256. */
function pair(name: string, value: string): string {
  return (
    String.fromCharCode(Property.UserProperty, 0, name.length) +
    name +
    String.fromCharCode(0, value.length) +
    value
  );
}
