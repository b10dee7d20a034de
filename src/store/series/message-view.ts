/**
 * Points to the parts of a stored message that a time series needs. One view is reused for millions of
 * messages, because making an object and two arrays for each would cost more than reading them.
 */
import type { StoredMessage } from "../../state-machine/message.ts";
import { NO_PROPERTIES } from "../../state-machine/message-properties.ts";

export class MessageView {
  position = 0;
  timestampMs = 0;
  expiresAtMs = 0;
  /** The payload is the range from `payloadStart` to `payloadEnd` of this buffer, which may hold other messages. */
  payloadBytes: Uint8Array = new Uint8Array(0);
  payloadStart = 0;
  payloadEnd = 0;
  /** The encoded MQTT 5 properties are the range from `propertiesStart` to `propertiesEnd` of this buffer. */
  propertiesBytes = NO_PROPERTIES;
  propertiesStart = 0;
  propertiesEnd = 0;

  /** Points this view to a decoded message. */
  of({ position, timestampMs, expiresAtMs, payload, properties }: StoredMessage): this {
    this.position = position;
    this.timestampMs = timestampMs;
    this.expiresAtMs = expiresAtMs;
    this.payloadBytes = payload;
    this.payloadStart = 0;
    this.payloadEnd = payload.length;
    this.propertiesBytes = properties;
    this.propertiesStart = 0;
    this.propertiesEnd = properties.length;
    return this;
  }
}
