/**
 * Encodes and decodes DISCONNECT (MQTT 3.1.1 and 5.0, 3.14). In MQTT 5.0, either side may send it, with a
 * reason code.
 */

import { FieldReader, malformed } from "./field-reader.ts";
import { PacketWriter } from "./packet-writer.ts";
import { PROPERTIES_OF, Property, readProperties } from "./properties.ts";
import { LEVEL_3_1_1, PacketType, type ProtocolLevel } from "./protocol.ts";
import { ALLOWED_REASONS, Reason } from "./reason-codes.ts";
import { allowedReason, PacketRefused } from "./refusal.ts";

export interface DisconnectPacket {
  /**
   * The reason code. 0x00 discards the will message (MQTT-3.14.4-3), and any other code causes it to be
   * published.
   */
  readonly reason: number;
  /**
   * The new Session Expiry Interval, or `null` to leave it unchanged. The caller checks that an interval of 0
   * is not raised (MQTT 5.0, 3.14.2.2.2).
   */
  readonly expirySeconds: number | null;
  /** The Reason String, or "" if there is none. */
  readonly reasonString: string;
}

/**
 * Decodes a client's DISCONNECT. Throws `PacketRefused` for invalid properties, or for a reason code that
 * clients may not send (MQTT-3.14.2-1). The latter gets no response.
 */
export function decodeDisconnect(
  level: ProtocolLevel,
  bytes: Buffer,
  start: number,
  end: number,
): DisconnectPacket {
  if (start === end) return { reason: Reason.Success, expirySeconds: null, reasonString: "" };
  if (level === LEVEL_3_1_1) throw malformed("DISCONNECT with a body");
  const reader = new FieldReader(bytes, start, end);
  const reason = reader.uint8();
  if (!ALLOWED_REASONS.clientDisconnect.has(reason)) {
    throw new PacketRefused("protocol_violation", `DISCONNECT with reason ${reason}`, null);
  }
  if (reader.isAtEnd) return { reason, expirySeconds: null, reasonString: "" };
  const properties = readProperties(reader, PROPERTIES_OF.disconnect);
  if (!reader.isAtEnd) throw malformed("DISCONNECT with bytes after its properties");
  return {
    reason,
    expirySeconds: properties.number(Property.SessionExpiryInterval) ?? null,
    reasonString: properties.text(Property.ReasonString) ?? "",
  };
}

export interface DisconnectDetails {
  readonly reasonString?: string | undefined;
  /** Another server for the client to use (3.14.2.2.5). */
  readonly serverReference?: string | undefined;
}

/**
 * Encodes an MQTT 5.0 DISCONNECT. The Reason String is omitted if the packet would exceed the client's
 * Maximum Packet Size (MQTT-3.14.2-3). Returns `null` if the packet is still too large (MQTT-3.1.2-24).
 */
export function encodeDisconnect(
  reason: Reason,
  { reasonString, serverReference }: DisconnectDetails = {},
  packetBytesMax = Number.POSITIVE_INFINITY,
): Buffer | null {
  const writer = new PacketWriter().uint8(allowedReason("disconnect", reason));
  const properties = new PacketWriter();
  if (serverReference !== undefined) properties.uint8(Property.ServerReference).text(serverReference);
  if (reasonString !== undefined) properties.uint8(Property.ReasonString).text(reasonString);
  // Omit the Property Length if there are no properties (MQTT 5.0, 3.14.2.2.1).
  if (!properties.isEmpty) writer.section(properties);
  const packet = writer.packet(PacketType.Disconnect << 4);
  if (packet.length <= packetBytesMax) return packet;
  return reasonString === undefined ? null : encodeDisconnect(reason, { serverReference }, packetBytesMax);
}
