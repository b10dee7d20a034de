/**
 * Encodes and decodes PUBACK, PUBREC, PUBREL and PUBCOMP, which have the same layout (MQTT 3.1.1 and 5.0, 3.4
 * to 3.7).
 */

import { FieldReader, malformed, protocolError } from "./field-reader.ts";
import { PacketWriter } from "./packet-writer.ts";
import { PROPERTIES_OF, Property, readProperties } from "./properties.ts";
import { LEVEL_3_1_1, PacketType, type ProtocolLevel, uint16At } from "./protocol.ts";
import { ALLOWED_REASONS, Reason } from "./reason-codes.ts";

export type AckType =
  typeof PacketType.Puback | typeof PacketType.Pubrec | typeof PacketType.Pubrel | typeof PacketType.Pubcomp;

export interface AckPacket {
  readonly packetId: number;
  /** The reason code. Values below 0x80 mean success. It is always 0 in MQTT 3.1.1. */
  readonly reason: number;
}

const ALLOWED: Readonly<Record<AckType, ReadonlySet<number>>> = {
  [PacketType.Puback]: ALLOWED_REASONS.puback,
  [PacketType.Pubrec]: ALLOWED_REASONS.pubrec,
  [PacketType.Pubrel]: ALLOWED_REASONS.pubrel,
  [PacketType.Pubcomp]: ALLOWED_REASONS.pubcomp,
};

/** The maximum size of an acknowledgement packet without properties. */
export const ACK_BYTES_MAX = 5;
/** The size of an acknowledgement that reports success, and so has no reason code. */
export const ACK_BYTES_MIN = 4;

/**
 * Decodes an acknowledgement whose fixed header was already validated. Throws `PacketRefused` for a truncated
 * packet, packet id 0 (MQTT-2.2.1-3), an invalid reason code (MQTT-3.4.2-1, 3.5.2-1, 3.6.2-1, 3.7.2-1) or
 * invalid properties.
 */
export function decodeAck(
  level: ProtocolLevel,
  type: AckType,
  bytes: Buffer,
  start: number,
  end: number,
): AckPacket {
  const length = end - start;
  if (length < 2) throw malformed("an acknowledgement that is cut short");
  const packetId = uint16At(bytes, start);
  if (packetId === 0) throw protocolError("an acknowledgement of packet id 0");
  if (length === 2) return { packetId, reason: Reason.Success };
  if (level === LEVEL_3_1_1) throw malformed("an acknowledgement that is too long");
  const reader = new FieldReader(bytes, start + 2, end);
  const reason = reader.uint8();
  if (!ALLOWED[type].has(reason)) throw protocolError(`an acknowledgement with reason ${reason}`);
  if (!reader.isAtEnd) readProperties(reader, PROPERTIES_OF.acknowledgement);
  if (!reader.isAtEnd) throw malformed("an acknowledgement with bytes after its properties");
  return { packetId, reason };
}

/**
 * Writes an acknowledgement at the offset `at`, where there must be space for it, and returns the offset
 * after it. Reason code 0 is omitted (MQTT 5.0, 3.4.2.1).
 */
export function writeAck(
  target: Buffer,
  at: number,
  level: ProtocolLevel,
  type: AckType,
  packetId: number,
  reason: Reason,
): number {
  const hasReason = reason !== Reason.Success && level !== LEVEL_3_1_1;
  target[at] = firstByte(type);
  target[at + 1] = hasReason ? 3 : 2;
  target[at + 2] = packetId >> 8;
  target[at + 3] = packetId & 255;
  if (!hasReason) return at + 4;
  target[at + 4] = reason;
  return at + 5;
}

export function encodeAck(
  level: ProtocolLevel,
  type: AckType,
  packetId: number,
  reason: Reason = Reason.Success,
): Buffer {
  const bytes = Buffer.allocUnsafe(ACK_BYTES_MAX);
  return bytes.subarray(0, writeAck(bytes, 0, level, type, packetId, reason));
}

/**
 * Encodes an MQTT 5.0 acknowledgement with a Reason String or user property. The caller must check that the
 * client wants properties and accepts their size (MQTT-3.4.2-2).
 */
export function encodeAckWithProperties(
  type: AckType,
  packetId: number,
  reason: Reason,
  reasonString: string,
  userProperty?: readonly [name: string, value: string],
): Buffer {
  const properties = new PacketWriter();
  if (reasonString !== "") properties.uint8(Property.ReasonString).text(reasonString);
  if (userProperty) properties.uint8(Property.UserProperty).text(userProperty[0]).text(userProperty[1]);
  return new PacketWriter().uint16(packetId).uint8(reason).section(properties).packet(firstByte(type));
}

/**
 * Returns the first byte of an acknowledgement's fixed header. Only PUBREL has a flag bit set (MQTT-3.6.1-1).
 */
function firstByte(type: AckType): number {
  return (type << 4) | (type === PacketType.Pubrel ? 2 : 0);
}
