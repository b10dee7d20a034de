/**
 * Parses an MQTT 5 client's request for a presence, a retained message that lasts as long as its connection.
 */
import { JangadaError } from "../../base/errors.ts";
import type { PresenceRequest } from "../../services/presences.ts";
import { presenceOf } from "../presence-rules.ts";
import type { ConnectPacket } from "./packets/connect.ts";
import { PacketRefused } from "./packets/refusal.ts";
import { named, ownProperties } from "./user-properties.ts";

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
