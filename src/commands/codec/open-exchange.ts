/**
 * The bytes of packet identifiers and open exchanges, in commands and in state records. An exchange omits its source:
 *
 *     flags position packetId [subscriptionId]
 */
import { FatalError } from "../../errors.js";
import type { OpenExchange } from "../command.js";
import type { ByteReader } from "./byte-reader.js";
import type { ByteWriter } from "./byte-writer.js";

const QOS_2 = 0x01;
const RECEIVED = 0x02;
const SUBSCRIPTION_ID = 0x04;
const BITS = 0x07;

export function writeExchange(writer: ByteWriter, exchange: OpenExchange): void {
  const { position, packetId, qos, subscriptionId, received } = exchange;
  writer.byte(
    (qos === 2 ? QOS_2 : 0) | (received ? RECEIVED : 0) | (subscriptionId === null ? 0 : SUBSCRIPTION_ID),
  );
  writer.varint(position);
  writePacketId(writer, packetId);
  if (subscriptionId !== null) writer.varint(subscriptionId);
}

export function readExchange(reader: ByteReader, source: number): OpenExchange {
  const flags = reader.byte();
  if ((flags & ~BITS) !== 0) throw reader.malformed("unknown flag");
  return {
    source,
    position: reader.varint(),
    packetId: readPacketId(reader),
    qos: (flags & QOS_2) === 0 ? 1 : 2,
    subscriptionId: (flags & SUBSCRIPTION_ID) === 0 ? null : reader.varint(),
    received: (flags & RECEIVED) !== 0,
  };
}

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
