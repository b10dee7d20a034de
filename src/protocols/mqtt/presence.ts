/** The presence that a client of MQTT 5 asks for by the user properties of its CONNECT. */
import { readMessageProperties } from "../../commands/message-properties.js";
import { JangadaError } from "../../errors.js";
import type { PresenceRequest } from "../../presence/presences.js";
import { presenceOf } from "../presence-rules.js";
import type { ConnectPacket } from "./packets/connect.js";
import { PacketRefused } from "./packets/refusal.js";

const named = (name: string): string => `the user property jangada-${name}`;

/** `null` for none. Throws `PacketRefused`. */
export function presenceIn({ userProperties }: ConnectPacket): PresenceRequest | null {
  if (userProperties === undefined) return null;
  const pairs = readMessageProperties(userProperties).userProperties;
  const textOf = (name: string): string | undefined => {
    const [first, second] = pairs.filter(([key]) => key === `jangada-${name}`);
    if (second !== undefined) throw new PacketRefused("invalid_request", `${named(name)} is given twice`);
    return first?.[1];
  };
  try {
    return presenceOf({ presence: textOf("presence"), info: textOf("info"), grace: textOf("grace") }, named);
  } catch (error) {
    throw error instanceof JangadaError ? new PacketRefused(error.code, error.message) : error;
  }
}
