/** SUBSCRIBE, UNSUBSCRIBE and their acknowledgements (MQTT 3.1.1 and 5.0, 3.8 to 3.11). */

import { limits } from "../../../base/limits/limits.js";
import { isShareName, isTopicFilter, MISPLACED_WILDCARD } from "../../../base/topic-names/topic-name.js";
import type { SubscriptionOptions } from "../../../state-machine/command.js";
import { FieldReader, malformed, protocolError } from "./field-reader.js";
import { PacketWriter } from "./packet-writer.js";
import {
  NO_PACKET_PROPERTIES,
  PROPERTIES_OF,
  type Properties,
  Property,
  type PropertyRules,
  readProperties,
} from "./properties.js";
import { LEVEL_3_1_1, PacketType, type ProtocolLevel } from "./protocol.js";
import { Reason } from "./reason-codes.js";
import { PacketRefused } from "./refusal.js";

export interface SubscribePacket {
  readonly packetId: number;
  /** In packet order; `null` for a filter that is well-formed but not accepted (0x8F). */
  readonly subscriptions: readonly (SubscriptionOptions | null)[];
  /** Encoded; a view of the packet. */
  readonly userProperties?: Uint8Array;
}

/** Subscription options (3.8.3.1). In 3.1.1 all but the QoS are reserved. */
const QOS_BITS = 0x03;
const NO_LOCAL_FLAG = 0x04;
const RETAIN_AS_PUBLISHED_FLAG = 0x08;
const RETAIN_HANDLING_SHIFT = 4;
const RESERVED_BITS = 0xc0;
const RESERVED_BITS_3_1_1 = 0xfc;

/** SUBACK's "failure" of 3.1.1 (3.9.3), which in 5.0 is an unspecified error. */
const FAILURE = Reason.UnspecifiedError;

/**
 * SUBSCRIBE. Throws `PacketRefused`: packet id 0 (MQTT-2.2.1-3), no filter (MQTT-3.8.3-2), an ill-formed filter (MQTT-4.7.1-1, 4.7.1-2, 4.7.3-1), QoS 3,
 * reserved option bits (MQTT-3.8.3-5), retain handling 3 (3.8.3.1), no local on a shared subscription (MQTT-3.8.3-4), subscription id 0
 * (3.8.2.1.2), bad properties and strings, more filters than any client may have.
 */
export function decodeSubscribe(
  level: ProtocolLevel,
  bytes: Buffer,
  start: number,
  end: number,
): SubscribePacket {
  const reader = new FieldReader(bytes, start, end);
  const { packetId, properties } = readHead(level, reader, PROPERTIES_OF.subscribe);
  const subscriptionId = properties.number(Property.SubscriptionIdentifier) ?? 0;
  const subscriptions: (SubscriptionOptions | null)[] = [];
  while (!reader.isAtEnd) {
    const filter = readFilter(reader);
    const bits = reader.uint8();
    const options = readOptions(level, bits);
    if (filter !== null && filter.share !== "" && options.noLocal) {
      throw protocolError("no local on a shared subscription");
    }
    // A literal that begins with a spread and adds fields gets a hidden class of its own in V8, of 260 bytes.
    subscriptions.push(filter === null ? null : { subscriptionId, ...filter, ...options });
    checkCount(subscriptions.length);
  }
  const { forwarded } = properties;
  return { packetId, subscriptions, ...(forwarded.length > 0 && { userProperties: forwarded }) };
}

type Options = Pick<SubscriptionOptions, "qos" | "noLocal" | "retainAsPublished" | "retainHandling">;

function readOptions(level: ProtocolLevel, bits: number): Options {
  const reserved = level === LEVEL_3_1_1 ? RESERVED_BITS_3_1_1 : RESERVED_BITS;
  if ((bits & reserved) !== 0) throw malformed(`reserved bits in subscription options ${bits}`);
  return {
    qos: upToTwo(bits & QOS_BITS, "QoS"),
    noLocal: (bits & NO_LOCAL_FLAG) !== 0,
    retainAsPublished: (bits & RETAIN_AS_PUBLISHED_FLAG) !== 0,
    retainHandling: upToTwo((bits >> RETAIN_HANDLING_SHIFT) & 3, "retain handling"),
  };
}

function upToTwo(value: number, what: string): 0 | 1 | 2 {
  if (value !== 0 && value !== 1 && value !== 2) throw malformed(`${what} ${value}`);
  return value;
}

export interface SubackDetails {
  readonly reasonString?: string | undefined;
  readonly userProperty?: readonly [name: string, value: string] | undefined;
}

/**
 * One code for each filter, in order (MQTT-3.8.4-6): its QoS or a failure. 3.1.1 has a single failure code. Details are left out, the reason string
 * first, while the packet is longer than the client takes (MQTT-3.9.2-1, 3.9.2-2).
 */
export function encodeSuback(
  level: ProtocolLevel,
  packetId: number,
  codes: readonly Reason[],
  { reasonString, userProperty }: SubackDetails = {},
  packetBytesMax = Number.POSITIVE_INFINITY,
): Buffer {
  const writer = new PacketWriter().uint16(packetId);
  const properties = new PacketWriter();
  if (reasonString !== undefined) properties.uint8(Property.ReasonString).text(reasonString);
  if (userProperty !== undefined)
    properties.uint8(Property.UserProperty).text(userProperty[0]).text(userProperty[1]);
  if (level !== LEVEL_3_1_1) writer.section(properties);
  const said = level === LEVEL_3_1_1 ? codes.map((code) => Math.min(code, FAILURE)) : codes;
  const packet = writer.bytes(Uint8Array.from(said)).packet(PacketType.Suback << 4);
  if (packet.length <= packetBytesMax || properties.isEmpty) return packet;
  return encodeSuback(
    level,
    packetId,
    codes,
    reasonString === undefined ? {} : { userProperty },
    packetBytesMax,
  );
}

export interface UnsubscribePacket {
  readonly packetId: number;
  /** In packet order; `null` for a filter that SUBSCRIBE would not accept (0x8F). */
  readonly filters: readonly (FilterName | null)[];
}

/** UNSUBSCRIBE. Throws `PacketRefused`: packet id 0 (MQTT-2.2.1-3), no filter (MQTT-3.10.3-2), ill-formed filters, bad properties and strings. */
export function decodeUnsubscribe(
  level: ProtocolLevel,
  bytes: Buffer,
  start: number,
  end: number,
): UnsubscribePacket {
  const reader = new FieldReader(bytes, start, end);
  const { packetId } = readHead(level, reader, PROPERTIES_OF.unsubscribe);
  const filters: (FilterName | null)[] = [];
  while (!reader.isAtEnd) {
    filters.push(readFilter(reader));
    checkCount(filters.length);
  }
  return { packetId, filters };
}

/** UNSUBACK: in 5.0 one code a filter, in their order (MQTT-3.11.3-1). */
export function encodeUnsuback(level: ProtocolLevel, packetId: number, codes: readonly Reason[]): Buffer {
  const writer = new PacketWriter().uint16(packetId);
  if (level !== LEVEL_3_1_1) writer.variableInteger(0).bytes(Uint8Array.from(codes));
  return writer.packet(PacketType.Unsuback << 4);
}

/** A topic filter as a session holds it. */
export interface FilterName {
  /** Without `$share/name/`. */
  readonly filter: string;
  /** "" for none. */
  readonly share: string;
}

/** Packet id and properties; at least one filter comes after them. */
function readHead(
  level: ProtocolLevel,
  reader: FieldReader,
  rules: PropertyRules,
): { readonly packetId: number; readonly properties: Properties } {
  const packetId = reader.uint16();
  if (packetId === 0) throw malformed("packet id 0");
  const properties = level === LEVEL_3_1_1 ? NO_PACKET_PROPERTIES : readProperties(reader, rules);
  if (reader.isAtEnd) throw malformed("no topic filter");
  return { packetId, properties };
}

/**
 * One filter; `null` for one that is well-formed and not accepted: too long, too deep, a share without a name or a filter (MQTT-4.8.2-1,
 * 4.8.2-2). Throws `PacketRefused` for an ill-formed one: empty (MQTT-4.7.3-1), `#` or `+` where they may not be (MQTT-4.7.1-1, 4.7.1-2).
 */
function readFilter(reader: FieldReader): FilterName | null {
  const text = reader.name();
  const parts = SHARED.exec(text);
  if (parts === null && text.startsWith(SHARE_PREFIX)) return null;
  const [, share = "", filter = text] = parts ?? [];
  if (!isWellFormed(filter))
    throw malformed("a topic filter that is empty or has a wildcard where none may be");
  if (parts !== null && !isShareName(share)) return null;
  return isTopicFilter(filter) ? { filter, share } : null;
}

/** Throws `PacketRefused` for more filters than any client may have: each costs a microsecond or two, in which no other client is served. */
function checkCount(filters: number): void {
  if (filters <= limits.packetFiltersMax) return;
  throw new PacketRefused(
    "too_many_subscriptions",
    `more than ${limits.packetFiltersMax} filters in one packet`,
  );
}

const SHARE_PREFIX = "$share/";
const SHARED = /^\$share\/([^/+#]+)\/(.+)$/s;

/** `#` alone in the last level, `+` alone in its level, not empty (4.7). */
function isWellFormed(filter: string): boolean {
  return filter !== "" && !MISPLACED_WILDCARD.test(filter);
}
