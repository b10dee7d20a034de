/** The user properties that the node adds to a message: the time and id of a stored one, and the version of a retained one. */
import type { Broker } from "../../../replica/broker.js";
import type { StoredMessage } from "../../../state-machine/effects.js";
import type { FilterSet, Match } from "../../../topics/filter-set.js";
import { Property } from "../packets/properties.js";
import { type EncodedPublishes, PublishEncoder } from "./publish-encoder.js";
import type { AliasUse } from "./publish-packet.js";

export const VERSION_PROPERTY = "jangada-version";

/** The message with its time and event id after the publisher's properties; unchanged if they would make it too large for the client. */
export function stamped(
  { context, packetBytesMax }: Readonly<{ context: { broker: Broker }; packetBytesMax: number }>,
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

/** Adds the version to each message that was published as retained. After a clearing it is "". */
export class VersionedEncoder extends PublishEncoder {
  readonly #broker: Broker;

  constructor(broker: Broker, packetIds: number) {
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
    // The figures of `$SYS` have no position.
    if (!message.retain || message.position === 0) return message;
    const version = message.payload.length === 0 ? "" : this.#broker.eventId(message.position);
    return withStamp(message, pair(VERSION_PROPERTY, version));
  }
}

function withStamp(message: StoredMessage, stamp: string): StoredMessage {
  // By name, because a retained message has getters, which a spread would miss.
  const { position, offset, topic, timestampMs, payload, contentType, qos, retain, expiresAtMs, publisher } =
    message;
  const properties = Buffer.allocUnsafe(message.properties.length + stamp.length);
  properties.set(message.properties);
  properties.write(stamp, message.properties.length, "latin1");
  return {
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
