/** The presence that a client of MQTT 5 asks for by the user properties of its CONNECT. */
import { JangadaError } from "../../base/errors.js";
import type { PresenceRequest } from "../../services/presences.js";
import { presenceOf } from "../presence-rules.js";
import type { ConnectPacket } from "./packets/connect.js";
import { PacketRefused } from "./packets/refusal.js";
import { named, ownProperties } from "./user-properties.js";

/** `null` for none. Throws `PacketRefused`. */
export function presenceIn({ userProperties }: ConnectPacket): PresenceRequest | null {
  if (userProperties === undefined) return null;
  const textOf = ownProperties(userProperties);
  try {
    return presenceOf({ presence: textOf("presence"), info: textOf("info"), grace: textOf("grace") }, named);
  } catch (error) {
    throw error instanceof JangadaError ? new PacketRefused(error.code, error.message) : error;
  }
}
