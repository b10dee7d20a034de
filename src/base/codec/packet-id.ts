/** Encodes and decodes MQTT packet identifiers in commands and state records. */
import { FatalError } from "../errors.ts";
import type { ByteReader } from "./byte-reader.ts";
import type { ByteWriter } from "./byte-writer.ts";

const PACKET_ID_MAX = 0xffff;

/**
 * Writes a packet identifier. Throws `FatalError` with code `invalid_command` if it is outside 1 to 65535
 * (MQTT 5.0, 2.2.1), so that an undecodable value never reaches the log.
 */
export function writePacketId(writer: ByteWriter, packetId: number): void {
  if (!isPacketId(packetId)) throw new FatalError("invalid_command", `not a packet identifier: ${packetId}`);
  writer.varint(packetId);
}

/** Reads and validates a packet identifier. Pass 0 as `least` for fields in which 0 means "no identifier". */
export function readPacketId(reader: ByteReader, least = 1): number {
  const packetId = reader.varint();
  if (packetId < least || packetId > PACKET_ID_MAX) throw reader.malformed("no packet identifier");
  return packetId;
}

function isPacketId(value: number): boolean {
  return Number.isInteger(value) && value > 0 && value <= PACKET_ID_MAX;
}
