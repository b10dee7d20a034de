/** Basics of both MQTT versions: packet types, protocol levels, and reading integers. */

/** MQTT Control Packet types (MQTT 5.0, 2.1.2). */
export const PacketType = {
  Connect: 1,
  Connack: 2,
  Publish: 3,
  Puback: 4,
  Pubrec: 5,
  Pubrel: 6,
  Pubcomp: 7,
  Subscribe: 8,
  Suback: 9,
  Unsubscribe: 10,
  Unsuback: 11,
  Pingreq: 12,
  Pingresp: 13,
  Disconnect: 14,
  /** The AUTH packet, which exists only in MQTT 5.0. */
  Auth: 15,
} as const;
export type PacketType = (typeof PacketType)[keyof typeof PacketType];

/** The protocol level bytes that identify MQTT 3.1.1 and 5.0 in CONNECT. */
export const LEVEL_3_1_1 = 4;
export const LEVEL_5 = 5;

/**
 * The protocol level, which selects the packet format. MQTT 3.1 uses the format of 3.1.1, and
 * `ConnectPacket.isMqtt31` distinguishes the two where they differ.
 */
export type ProtocolLevel = typeof LEVEL_3_1_1 | typeof LEVEL_5;

/** The packet type of a fixed header's first byte. */
export function packetType(first: number): number {
  return first >> 4;
}

/** The QoS bits of a PUBLISH's first byte: 0 to 3. */
export function qosBits(first: number): number {
  return (first >> 1) & 3;
}

/** The encoded PINGRESP packet (MQTT 5.0, 3.13). */
export const PINGRESP: Buffer = Buffer.from([0xd0, 0x00]);

/** Returns the byte at the offset `at`, or 0 beyond the end. Callers must check lengths first. */
export function byteAt(bytes: Uint8Array, at: number): number {
  return bytes[at] ?? 0;
}

/** Reads a big-endian 16-bit integer (MQTT 3.1.1, 1.5.2). */
export function uint16At(bytes: Uint8Array, at: number): number {
  return (byteAt(bytes, at) << 8) | byteAt(bytes, at + 1);
}
