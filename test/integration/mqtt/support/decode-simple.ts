/** Picks the decoder for a packet type, as a connection does. It covers all types except CONNECT and PUBLISH. */
import { type AckType, decodeAck } from "../../../../src/protocols/mqtt/packets/acknowledgement.ts";
import { decodeAuth } from "../../../../src/protocols/mqtt/packets/auth.ts";
import { decodeDisconnect } from "../../../../src/protocols/mqtt/packets/disconnect.ts";
import { PacketType } from "../../../../src/protocols/mqtt/packets/protocol.ts";
import { decodeSubscribe, decodeUnsubscribe } from "../../../../src/protocols/mqtt/packets/subscribe.ts";

/** Decodes the packet body between `start` and `end`. Throws `PacketRefused`. */
export function decodeSimple(level: 4 | 5, type: number, chunk: Buffer, start: number, end: number): unknown {
  switch (type) {
    case PacketType.Subscribe:
      return decodeSubscribe(level, chunk, start, end);
    case PacketType.Unsubscribe:
      return decodeUnsubscribe(level, chunk, start, end);
    case PacketType.Disconnect:
      return decodeDisconnect(level, chunk, start, end);
    case PacketType.Auth:
      decodeAuth(chunk, start, end);
      return "auth";
    case PacketType.Pingreq:
      return "pingreq";
    default:
      return decodeAck(level, type as AckType, chunk, start, end);
  }
}
