/** Encodes CONNACK (MQTT 3.1.1 and 5.0, 3.2). */

import { PacketWriter } from "./packet-writer.ts";
import { Property } from "./properties.ts";
import { LEVEL_3_1_1, PacketType, type ProtocolLevel } from "./protocol.ts";
import { Reason } from "./reason-codes.ts";
import { allowedReason, returnCodeOf } from "./refusal.ts";

/**
 * The fields of a CONNACK packet. An omitted property has its default value (MQTT 5.0, 3.2.2.3). MQTT 3.1.1
 * uses only `sessionPresent` and `reason`.
 */
export interface Connack {
  readonly sessionPresent: boolean;
  readonly reason: Reason;
  /** The Session Expiry Interval, set only if it differs from what the client requested. */
  readonly expirySeconds?: number | undefined;
  readonly receiveMax?: number | undefined;
  readonly packetBytesMax?: number | undefined;
  readonly assignedClientId?: string | undefined;
  readonly topicAliasMax?: number | undefined;
  /** The Server Keep Alive, set only if it differs from what the client requested. */
  readonly keepAliveSeconds?: number | undefined;
  readonly responseInformation?: string | undefined;
  readonly serverReference?: string | undefined;
  /** The Authentication Method of CONNECT, which a successful CONNACK must repeat (MQTT-4.12.0-5). */
  readonly authMethod?: string | undefined;
  /**
   * The Reason String. It is omitted, along with the user properties, if the packet would exceed the client's
   * Maximum Packet Size (MQTT-3.2.2-19, 3.2.2-20).
   */
  readonly reasonString?: string | undefined;
  readonly userProperties?: readonly (readonly [name: string, value: string])[] | undefined;
}

/**
 * Encodes a CONNACK. Returns `null` if none can be sent, because MQTT 3.1.1 has no return code for the reason
 * or the packet is too large for the client (MQTT-3.1.2-24).
 */
export function encodeConnack(
  level: ProtocolLevel,
  connack: Connack,
  packetBytesMax = Number.POSITIVE_INFINITY,
): Buffer | null {
  // Set Session Present only on success (MQTT-3.2.2-6).
  const flags = connack.sessionPresent && connack.reason === Reason.Success ? 1 : 0;
  if (level === LEVEL_3_1_1) {
    const code = returnCodeOf(connack.reason);
    return code === null ? null : Buffer.from([PacketType.Connack << 4, 2, flags, code]);
  }
  const { reasonString, userProperties } = connack;
  const packet = new PacketWriter()
    .uint8(flags)
    .uint8(allowedReason("connack", connack.reason))
    .section(propertiesOf(connack))
    .packet(PacketType.Connack << 4);
  if (packet.length <= packetBytesMax) return packet;
  if (reasonString === undefined && userProperties === undefined) return null;
  return encodeConnack(
    level,
    { ...connack, reasonString: undefined, userProperties: undefined },
    packetBytesMax,
  );
}

/**
 * Returns the CONNACK that rejects an unsupported protocol level. It has the MQTT 3.1.1 format for an older
 * level, and the MQTT 5.0 format for an unknown one (MQTT-3.1.2-2; MQTT 5.0, 3.1.2.2).
 */
export function unsupportedVersionConnack(level: "older" | "unknown"): Buffer {
  return level === "older" ? Buffer.from([0x20, 2, 0, 1]) : Buffer.from([0x20, 3, 0, 0x84, 0]);
}

function propertiesOf(connack: Connack): PacketWriter {
  const writer = new PacketWriter();
  const uint16 = (id: Property, value: number | undefined): void => {
    if (value !== undefined) writer.uint8(id).uint16(value);
  };
  const uint32 = (id: Property, value: number | undefined): void => {
    if (value !== undefined) writer.uint8(id).uint32(value);
  };
  const text = (id: Property, value: string | undefined): void => {
    if (value !== undefined) writer.uint8(id).text(value);
  };
  uint32(Property.SessionExpiryInterval, connack.expirySeconds);
  uint16(Property.ReceiveMaximum, connack.receiveMax);
  uint32(Property.MaximumPacketSize, connack.packetBytesMax);
  text(Property.AssignedClientIdentifier, connack.assignedClientId);
  uint16(Property.TopicAliasMaximum, connack.topicAliasMax);
  uint16(Property.ServerKeepAlive, connack.keepAliveSeconds);
  text(Property.ResponseInformation, connack.responseInformation);
  text(Property.ServerReference, connack.serverReference);
  text(Property.AuthenticationMethod, connack.authMethod);
  text(Property.ReasonString, connack.reasonString);
  for (const [name, value] of connack.userProperties ?? []) {
    writer.uint8(Property.UserProperty).text(name).text(value);
  }
  return writer;
}
