/**
 * Parses an MQTT 5 client's request for a presence, a retained message that lasts as long as its connection.
 */
import { JangadaError } from "../../base/errors.js";
import type { PresenceRequest } from "../../services/presences.js";
import { presenceOf } from "../presence-rules.js";
import type { ConnectPacket } from "./packets/connect.js";
import { PacketRefused } from "./packets/refusal.js";
import { named, ownProperties } from "./user-properties.js";

/**
 * Returns the presence request in a CONNECT's user properties, or `null` if there is none. Throws
 * `PacketRefused` if it is invalid.
 */
export function presenceIn({ userProperties }: ConnectPacket): PresenceRequest | null {
  if (userProperties === undefined) return null;
  const textOf = ownProperties(userProperties);
  try {
    return presenceOf({ presence: textOf("presence"), info: textOf("info"), grace: textOf("grace") }, named);
  } catch (error) {
    throw error instanceof JangadaError ? new PacketRefused(error.code, error.message) : error;
  }
}
