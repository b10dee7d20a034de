/**
 * Adds the server's user properties to outgoing messages: the timestamp and event id of a history message,
 * and the version of a retained message.
 */

import type { NodeBroker } from "../../../replica/broker.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import { copyMessage } from "../../../state-machine/message.ts";
import type { FilterSet, Match } from "../../../topics/filter-set.ts";
import { Property } from "../packets/properties.ts";
import { type EncodedPublishes, PublishEncoder } from "./publish-encoder.ts";
import type { AliasUse } from "./publish-packet.ts";

export const VERSION_PROPERTY = "jangada-version";

/**
 * Returns a copy of the message with its timestamp and event id appended as user properties. Returns the
 * original if the copy would exceed the client's Maximum Packet Size.
 */
export function stamped(
  { context, packetBytesMax }: Readonly<{ context: { broker: NodeBroker }; packetBytesMax: number }>,
  encoder: PublishEncoder,
  message: StoredMessage,
  match: Match,
): StoredMessage {
  const id = context.broker.eventId(message.position);
  const copy = withStamp(
    message,
    pair("jangada-timestamp", String(context.broker.state.calendar.dateOf(message.timestampMs))) +
      pair("jangada-id", id),
  );
  if (packetBytesMax === Number.POSITIVE_INFINITY) return copy;
  const head = encoder.head(copy, match, false, null, 0);
  return head.length + copy.payload.length <= packetBytesMax ? copy : message;
}

/**
 * An encoder that adds the `jangada-version` user property to each message that was published as retained.
 * The version is "" for a message that clears the retained message.
 */
export class VersionedEncoder extends PublishEncoder {
  readonly #broker: NodeBroker;

  constructor(broker: NodeBroker, packetIds: number) {
    super(5, () => broker.nowMs(), packetIds);
    this.#broker = broker;
  }

  override encode(messages: readonly StoredMessage[], filters: FilterSet): EncodedPublishes {
    return super.encode(
      messages.map((message) => this.#versioned(message)),
      filters,
    );
  }

  override head(
    message: StoredMessage,
    match: Match,
    retain: boolean,
    alias: AliasUse | null,
    packetId: number,
  ): Buffer {
    return super.head(this.#versioned(message), match, retain, alias, packetId);
  }

  #versioned(message: StoredMessage): StoredMessage {
    // Skip non-retained messages, and `$SYS` messages, which have no position to serve as a version.
    if (!message.retain || message.position === 0) return message;
    const version = message.payload.length === 0 ? "" : this.#broker.eventId(message.position);
    return withStamp(message, pair(VERSION_PROPERTY, version));
  }
}

/** Returns a copy of the message with user properties from `pair` appended. */
export function withStamp(message: StoredMessage, stamp: string): StoredMessage {
  const properties = Buffer.allocUnsafe(message.properties.length + stamp.length);
  properties.set(message.properties);
  properties.write(stamp, message.properties.length, "latin1");
  return copyMessage(message, { properties });
}

/**
 * Encodes a user property (MQTT 5.0, 1.5.7) as a string with one character per byte. The name and value must
 * be ASCII, and the name shorter than 256 characters.
 */
export function pair(name: string, value: string): string {
  return (
    String.fromCharCode(Property.UserProperty, 0, name.length) +
    name +
    String.fromCharCode(value.length >> 8, value.length & 255) +
    value
  );
}
