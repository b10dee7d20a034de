/** Checks fixed headers (MQTT 5.0, 2.1): the types, flags and lengths that a client may send. The framer buffers no body before this check. */
import { limits } from "../../../base/limits/limits.js";
import { malformed, protocolError } from "./field-reader.js";
import { LEVEL_3_1_1, LEVEL_5, PacketType, type ProtocolLevel, packetType, qosBits } from "./protocol.js";
import { Reason } from "./reason-codes.js";
import { PacketRefused } from "./refusal.js";

/** The flags of all packets but PUBLISH (MQTT-2.1.3-1). */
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

/** The packets whose remaining length can only be one number, in 3.1.1. In 5.0 that is PINGREQ alone. */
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

/** Topic length, packet id; in 5.0 the longest property length. */
const PUBLISH_OVERHEAD_BYTES = 4;
const PROPERTY_LENGTH_BYTES_MAX = 4;
/** Properties that are not forwarded verbatim: content type, expiry and topic alias, each with its identifier. */
const OWN_PROPERTIES_BYTES_MAX = 3 + limits.contentTypeBytesMax + 5 + 3;
/** Of a variable byte integer (1.5.5). */
const BITS_PER_BYTE = 7;

/**
 * Maximum Packet Size in CONNACK (3.2.2.3.6). It is not `payloadBytesMax`, because a larger packet would then have to end the connection
 * (4.13), whereas only its message is refused. The value is the largest remaining length (2.1.4), without the header: Paho for Python rejects
 * a larger one as malformed.
 */
export const PACKET_BYTES_MAX = 0xfff_ffff;

/**
 * The first byte of a packet of MQTT 3.1, as 3.1.1 would have it. 3.1 sets DUP on a repeated SUBSCRIBE, UNSUBSCRIBE or PUBREL, and ignores the
 * flags that a packet does not use.
 */
export function firstByteOf31(first: number): number {
  const type = packetType(first);
  if (type === PacketType.Publish) return qosBits(first) === 0 ? first & ~DUP_FLAG : first;
  return (type << 4) | (REQUIRED_FLAGS[type] ?? 0);
}

/** Checks a connected client's header, and returns how much of the body to keep: of an oversized PUBLISH only enough to refuse the message. */
export function bodyBytesKept(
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
 * Throws `PacketRefused` for reserved types and flags (MQTT-2.1.3-1), QoS 3 (MQTT-3.3.1-4), DUP at QoS 0 (MQTT-3.3.1-2), packets that only
 * servers send, and a length above the type's limit. PUBLISH may have any length. Before CONNECT either level will do.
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

/** Throws `PacketRefused` for a remaining length in more bytes than it needs (MQTT-1.5.5-1); 3.1.1 does not mind. */
export function checkLength(level: ProtocolLevel, remainingLength: number, lengthBytes: number): void {
  const isPadded = lengthBytes > 1 && remainingLength < 1 << (BITS_PER_BYTE * (lengthBytes - 1));
  if (isPadded && level === LEVEL_5) throw malformed("a remaining length in more bytes than it needs");
}

/** The longest remaining length of a PUBLISH whose message can be accepted. */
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
  const ceiling = ceilingOf(type, payloadBytesMax);
  if (remainingLength <= ceiling) return;
  const detail = `packet type ${type} with a length of ${remainingLength}, which may be ${ceiling}`;
  // Not 0x95: the packet is within the Maximum Packet Size that CONNACK announced.
  throw new PacketRefused("packet_too_large", detail, Reason.QuotaExceeded);
}

/** A list of filters may be as large as a payload. */
function ceilingOf(type: number, payloadBytesMax: number): number {
  const hasFilters = type === PacketType.Subscribe || type === PacketType.Unsubscribe;
  return hasFilters
    ? Math.max(limits.subscribePacketBytesMax, payloadBytesMax)
    : limits.connectPacketBytesMax;
}
