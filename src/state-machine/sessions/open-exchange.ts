/**
 * Encodes a QoS 1 or 2 delivery that the client has not fully acknowledged, for the Raft log and the saved
 * state. The fields are, in order:
 *
 *     flags position packetId [subscriptionId]
 *
 * `flags` gives the QoS, whether PUBREC has arrived, and whether a Subscription Identifier follows.
 * `position` is the message's position in the stream. The caller must store `OpenExchange.source` itself.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";
import { readPacketId, writePacketId } from "../../base/codec/packet-id.ts";
import type { OpenExchange } from "./commands.ts";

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
