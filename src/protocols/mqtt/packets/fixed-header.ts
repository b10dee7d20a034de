/**
 * Checks fixed headers (MQTT 5.0, 2.1): the types, flags and lengths that a client may send. The framer
 * buffers no body before this check.
 */
import { limits } from "../../../base/limits/limits.ts";
import { malformed, protocolError } from "./field-reader.ts";
import { LEVEL_3_1_1, LEVEL_5, PacketType, type ProtocolLevel, packetType, qosBits } from "./protocol.ts";
import { Reason } from "./reason-codes.ts";
import { PacketRefused } from "./refusal.ts";

/** The required fixed header flags of each packet type except PUBLISH (MQTT-2.1.3-1). */
const REQUIRED_FLAGS: Readonly<Record<number, number>> = {
  [PacketType.Connect]: 0,
  [PacketType.Connack]: 0,
  [PacketType.Puback]: 0,
  [PacketType.Pubrec]: 0,
  [PacketType.Pubrel]: 2,
  [PacketType.Pubcomp]: 0,
  [PacketType.Subscribe]: 2,
  [PacketType.Suback]: 0,
  [PacketType.Unsubscribe]: 2,
  [PacketType.Unsuback]: 0,
  [PacketType.Pingreq]: 0,
  [PacketType.Pingresp]: 0,
  [PacketType.Disconnect]: 0,
  [PacketType.Auth]: 0,
};

/**
 * The Remaining Length of the packet types that have a fixed size in MQTT 3.1.1. Of these, only PINGREQ has a
 * fixed size in MQTT 5.0.
 */
const EXACT_LENGTH: Readonly<Record<number, number>> = {
  [PacketType.Puback]: 2,
  [PacketType.Pubrec]: 2,
  [PacketType.Pubrel]: 2,
  [PacketType.Pubcomp]: 2,
  [PacketType.Pingreq]: 0,
  [PacketType.Disconnect]: 0,
};

const SERVER_ONLY: ReadonlySet<number> = new Set([
  PacketType.Connack,
  PacketType.Suback,
  PacketType.Unsuback,
  PacketType.Pingresp,
]);

const DUP_FLAG = 0x08;

/**
 * The size of the topic length and packet identifier fields in a PUBLISH. MQTT 5.0 adds a Property Length of
 * up to `PROPERTY_LENGTH_BYTES_MAX`.
 */
const PUBLISH_OVERHEAD_BYTES = 4;
const PROPERTY_LENGTH_BYTES_MAX = 4;
/**
 * The maximum encoded size of the PUBLISH properties that are not forwarded verbatim: content type, expiry
 * and topic alias, each with its identifier.
 */
const OWN_PROPERTIES_BYTES_MAX = 3 + limits.contentTypeBytesMax + 5 + 3;
/** The number of value bits in each byte of a Variable Byte Integer (MQTT 5.0, 1.5.5). */
const BITS_PER_BYTE = 7;

/**
 * The Maximum Packet Size announced in CONNACK (MQTT 5.0, 3.2.2.3.6). It is far above the real payload limit.
 * MQTT requires disconnecting a client that exceeds the announced size (4.13), and this server prefers to
 * reject just the message.
 *
 * The value is the largest Remaining Length (2.1.4). Paho for Python rejects anything higher as malformed.
 */
export const PACKET_BYTES_MAX = 0xfff_ffff;

/**
 * Converts the first byte of an MQTT 3.1 packet to its MQTT 3.1.1 form. MQTT 3.1 sets DUP on a retransmitted
 * SUBSCRIBE, UNSUBSCRIBE or PUBREL, and ignores the flags that a packet does not use.
 */
export function firstByteOf31(first: number): number {
  const type = packetType(first);
  if (type === PacketType.Publish) return qosBits(first) === 0 ? first & ~DUP_FLAG : first;
  return (type << 4) | (REQUIRED_FLAGS[type] ?? 0);
}

/**
 * Validates a connected client's fixed header, and returns the number of body bytes to buffer. For an
 * oversized PUBLISH, this is only enough to reject the message.
 */
export function bodyBytesToBuffer(
  level: ProtocolLevel,
  first: number,
  remainingLength: number,
  payloadBytesMax: number,
): number {
  checkHeader(level, first, remainingLength, payloadBytesMax);
  const isOversized =
    packetType(first) === PacketType.Publish && remainingLength > publishBytesMax(level, payloadBytesMax);
  return isOversized ? limits.refusedPublishBytesMax : remainingLength;
}

/**
 * Validates a fixed header. Throws `PacketRefused` for reserved types and flags (MQTT-2.1.3-1), QoS 3
 * (MQTT-3.3.1-4), DUP at QoS 0 (MQTT-3.3.1-2), packets that only servers send, and a length above the type's
 * limit. PUBLISH may have any length. Before CONNECT is decoded, either `level` may be passed.
 */
export function checkHeader(
  level: ProtocolLevel,
  first: number,
  remainingLength: number,
  payloadBytesMax: number,
): void {
  if (packetType(first) !== PacketType.Publish) {
    checkOtherHeader(level, first, remainingLength, payloadBytesMax);
    return;
  }
  const qos = qosBits(first);
  if (qos === 3) throw malformed("PUBLISH with QoS 3");
  if (qos === 0 && (first & DUP_FLAG) !== 0) throw malformed("PUBLISH with DUP at QoS 0");
}

/**
 * Throws `PacketRefused` if an MQTT 5.0 Remaining Length is encoded in more bytes than necessary
 * (MQTT-1.5.5-1). MQTT 3.1.1 allows this.
 */
export function checkLength(level: ProtocolLevel, remainingLength: number, lengthBytes: number): void {
  const isPadded = lengthBytes > 1 && remainingLength < 1 << (BITS_PER_BYTE * (lengthBytes - 1));
  if (isPadded && level === LEVEL_5) throw malformed("a remaining length in more bytes than it needs");
}

/** Returns the largest Remaining Length of a PUBLISH whose message can be accepted. */
export function publishBytesMax(level: ProtocolLevel, payloadBytesMax: number): number {
  const bytes = payloadBytesMax + limits.topicBytesMax + PUBLISH_OVERHEAD_BYTES;
  if (level === LEVEL_3_1_1) return bytes;
  return bytes + PROPERTY_LENGTH_BYTES_MAX + OWN_PROPERTIES_BYTES_MAX + limits.messagePropertiesBytesMax;
}

function checkOtherHeader(
  level: ProtocolLevel,
  first: number,
  remainingLength: number,
  payloadBytesMax: number,
): void {
  const type = packetType(first);
  const flags = REQUIRED_FLAGS[type];
  if (flags === undefined || (type === PacketType.Auth && level === LEVEL_3_1_1)) {
    throw new PacketRefused("malformed_packet", `packet type ${type} is reserved`, Reason.ProtocolError);
  }
  if ((first & 15) !== flags) throw malformed(`packet type ${type} with reserved flags ${first & 15}`);
  if (SERVER_ONLY.has(type)) throw protocolError(`packet type ${type} is sent by servers only`);
  const exact = level === LEVEL_3_1_1 || type === PacketType.Pingreq ? EXACT_LENGTH[type] : undefined;
  if (exact !== undefined && remainingLength !== exact) {
    throw malformed(`packet type ${type} with a length of ${remainingLength}`);
  }
  const limit = lengthLimitOf(type, payloadBytesMax);
  if (remainingLength <= limit) return;
  const detail = `packet type ${type} with a length of ${remainingLength}, which may be ${limit}`;
  // Use Quota Exceeded instead of Packet Too Large (0x95), because the packet is within the Maximum Packet
  // Size that CONNACK announced.
  throw new PacketRefused("packet_too_large", detail, Reason.QuotaExceeded);
}

/**
 * Returns the maximum Remaining Length of a packet type other than PUBLISH. SUBSCRIBE and UNSUBSCRIBE may be
 * as large as a message payload.
 */
function lengthLimitOf(type: number, payloadBytesMax: number): number {
  const hasFilters = type === PacketType.Subscribe || type === PacketType.Unsubscribe;
  return hasFilters
    ? Math.max(limits.subscribePacketBytesMax, payloadBytesMax)
    : limits.connectPacketBytesMax;
}
