/** The bytes of an MQTT packet identifier, in commands and in state records. */
import { FatalError } from "../errors.js";
import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";

const PACKET_ID_MAX = 0xffff;

/** Throws `FatalError` `invalid_command` outside 1 to 65535 (MQTT 5.0, 2.2.1), so that no decoder meets such a value in the log. */
export function writePacketId(writer: ByteWriter, packetId: number): void {
  if (!isPacketId(packetId)) throw new FatalError("invalid_command", `not a packet identifier: ${packetId}`);
  writer.varint(packetId);
}

/** `least` is 0 where that stands for none. */
export function readPacketId(reader: ByteReader, least = 1): number {
  const packetId = reader.varint();
  if (packetId < least || packetId > PACKET_ID_MAX) throw reader.malformed("no packet identifier");
  return packetId;
}

function isPacketId(value: number): boolean {
  return Number.isInteger(value) && value > 0 && value <= PACKET_ID_MAX;
}
