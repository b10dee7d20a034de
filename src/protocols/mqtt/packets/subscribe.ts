/**
 * Decodes SUBSCRIBE and UNSUBSCRIBE, and encodes their acknowledgements (MQTT 3.1.1 and 5.0, 3.8 to 3.11).
 */

import { limits } from "../../../base/limits/limits.ts";
import { isShareName, isTopicFilter, MISPLACED_WILDCARD } from "../../../base/topic-names/topic-name.ts";
import type { SubscriptionOptions } from "../../../state-machine/command.ts";
import { FieldReader, malformed, protocolError } from "./field-reader.ts";
import { PacketWriter } from "./packet-writer.ts";
import {
  NO_PACKET_PROPERTIES,
  PROPERTIES_OF,
  type Properties,
  Property,
  type PropertyRules,
  readProperties,
} from "./properties.ts";
import { LEVEL_3_1_1, PacketType, type ProtocolLevel } from "./protocol.ts";
import { Reason } from "./reason-codes.ts";
import { PacketRefused } from "./refusal.ts";

export interface SubscribePacket {
  readonly packetId: number;
  /**
   * The requested subscriptions, in packet order. An entry is `null` if its filter is well-formed but not
   * accepted (reason code 0x8F).
   */
  readonly subscriptions: readonly (SubscriptionOptions | null)[];
  /** The user properties in their wire encoding, as a view of the packet. */
  readonly userProperties?: Uint8Array;
}

/**
 * The bits of the Subscription Options byte (MQTT 5.0, 3.8.3.1). In MQTT 3.1.1, all except the QoS bits are
 * reserved.
 */
const QOS_BITS = 0x03;
const NO_LOCAL_FLAG = 0x04;
const RETAIN_AS_PUBLISHED_FLAG = 0x08;
const RETAIN_HANDLING_SHIFT = 4;
const RESERVED_BITS = 0xc0;
const RESERVED_BITS_3_1_1 = 0xfc;

/**
 * The only SUBACK failure code in MQTT 3.1.1 (3.9.3). It has the same value as Unspecified Error in MQTT 5.0.
 */
const FAILURE = Reason.UnspecifiedError;

/**
 * Decodes a SUBSCRIBE. Throws `PacketRefused` for:
 *
 * - packet id 0 (MQTT-2.2.1-3), or Subscription Identifier 0 (3.8.2.1.2)
 * - no filters (MQTT-3.8.3-2), or more filters than any client may have
 * - a malformed filter (MQTT-4.7.1-1, 4.7.1-2, 4.7.3-1)
 * - QoS 3, reserved option bits (MQTT-3.8.3-5), or Retain Handling 3 (3.8.3.1)
 * - No Local on a shared subscription (MQTT-3.8.3-4)
 * - invalid properties or strings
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
    subscriptions.push(readSubscription(level, reader, subscriptionId));
    checkCount(subscriptions.length);
  }
  const { forwarded } = properties;
  return forwarded.length > 0
    ? { packetId, subscriptions, userProperties: forwarded }
    : { packetId, subscriptions };
}

/** Reads a topic filter and its options. Returns `null` if `readFilter` does not accept the filter. */
function readSubscription(
  level: ProtocolLevel,
  reader: FieldReader,
  subscriptionId: number,
): SubscriptionOptions | null {
  const name = readFilter(reader);
  const bits = reader.uint8();
  const reserved = level === LEVEL_3_1_1 ? RESERVED_BITS_3_1_1 : RESERVED_BITS;
  if ((bits & reserved) !== 0) throw malformed(`reserved bits in subscription options ${bits}`);
  const qos = upToTwo(bits & QOS_BITS, "QoS");
  const noLocal = (bits & NO_LOCAL_FLAG) !== 0;
  const retainAsPublished = (bits & RETAIN_AS_PUBLISHED_FLAG) !== 0;
  const retainHandling = upToTwo((bits >> RETAIN_HANDLING_SHIFT) & 3, "retain handling");
  if (name === null) return null;
  const { filter, share } = name;
  if (share !== "" && noLocal) throw protocolError("no local on a shared subscription");
  return { subscriptionId, filter, share, qos, noLocal, retainAsPublished, retainHandling };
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
 * Encodes a SUBACK with one code per filter, in order (MQTT-3.8.4-6): the granted QoS or a failure. MQTT
 * 3.1.1 has a single failure code. If the packet exceeds the client's Maximum Packet Size, the Reason String
 * and then the user property are omitted (MQTT-3.9.2-1, 3.9.2-2).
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
  const packet = writer.bytes(said).packet(PacketType.Suback << 4);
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
  /**
   * The filters to remove, in packet order. An entry is `null` if SUBSCRIBE would not accept the filter
   * (reason code 0x8F).
   */
  readonly filters: readonly (FilterName | null)[];
}

/**
 * Decodes an UNSUBSCRIBE. Throws `PacketRefused` for packet id 0 (MQTT-2.2.1-3), no filters (MQTT-3.10.3-2),
 * a malformed filter, or invalid properties or strings.
 */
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

/** Encodes an UNSUBACK. In MQTT 5.0, it has one reason code per filter, in order (MQTT-3.11.3-1). */
export function encodeUnsuback(level: ProtocolLevel, packetId: number, codes: readonly Reason[]): Buffer {
  const writer = new PacketWriter().uint16(packetId);
  if (level !== LEVEL_3_1_1) writer.variableInteger(0).bytes(codes);
  return writer.packet(PacketType.Unsuback << 4);
}

/** Identifies a subscription within a session by its topic filter and, if it is shared, its share name. */
export interface FilterName {
  /** The topic filter, without any `$share/name/` prefix. */
  readonly filter: string;
  /** The name of the shared subscription, or "" if the subscription is not shared. */
  readonly share: string;
}

/**
 * Reads the packet identifier and properties of a SUBSCRIBE or UNSUBSCRIBE. Throws if no filter follows them.
 */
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
 * Reads one topic filter. Returns `null` if it is well-formed but not accepted: too long, too deep, or a
 * shared subscription without a name or filter (MQTT-4.8.2-1, 4.8.2-2). Throws `PacketRefused` if it is empty
 * (MQTT-4.7.3-1) or has a misplaced `#` or `+` (MQTT-4.7.1-1, 4.7.1-2).
 */
function readFilter(reader: FieldReader): FilterName | null {
  const text = reader.name();
  const parts = text.startsWith(SHARE_PREFIX) ? SHARED.exec(text) : undefined;
  if (parts === null) return null;
  const filter = parts?.[2] ?? text;
  const share = parts?.[1] ?? "";
  if (!isWellFormed(filter))
    throw malformed("a topic filter that is empty or has a wildcard where none may be");
  if (parts !== undefined && !isShareName(share)) return null;
  return isTopicFilter(filter) ? { filter, share } : null;
}

/**
 * Throws `PacketRefused` if a packet has more topic filters than any client may have. Each takes a
 * microsecond or two to decode, so an unlimited number would block the event loop.
 */
function checkCount(filters: number): void {
  if (filters <= limits.packetFiltersMax) return;
  throw new PacketRefused(
    "too_many_subscriptions",
    `more than ${limits.packetFiltersMax} filters in one packet`,
  );
}

const SHARE_PREFIX = "$share/";
const SHARED = /^\$share\/([^/+#]+)\/(.+)$/s;

/**
 * Returns whether a topic filter is syntactically valid (MQTT 5.0, 4.7): it is not empty, each wildcard
 * occupies a whole level, and `#` appears only in the last level.
 */
function isWellFormed(filter: string): boolean {
  return filter !== "" && !MISPLACED_WILDCARD.test(filter);
}
