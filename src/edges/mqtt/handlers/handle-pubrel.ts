/** PUBREL of a client (MQTT 3.1.1 and 5.0, 3.6). */
import type { Client } from "../client.js";
import { decodeAck, encodeAck } from "../packets/acknowledgement.js";
import { PacketType } from "../packets/protocol.js";
import { Reason } from "../packets/reason-codes.js";

/**
 * The client lets go of an identifier of its own (MQTT-4.3.3-10 to 4.3.3-12). For a session that is kept the group has to forget it before
 * PUBCOMP says so. One that is not known is let go of all the same: the client repeats what it has no answer to, perhaps from before a crash, and
 * libraries take 0x92 for a publish that failed (3.7.2.1).
 */
export function handlePubrel(client: Client, bytes: Buffer, start: number, end: number): void {
  const { level, session, receipts, publishes, connection } = client;
  const { broker } = client.context;
  const { packetId } = decodeAck(level, PacketType.Pubrel, bytes, start, end);
  const { number, epoch, isKept } = session;
  const isKnown = receipts.has(packetId) || client.hasReceived(packetId);
  if (isKept && isKnown) {
    const settle = publishes.open(PacketType.Pubcomp, packetId, 0);
    broker.submit({ kind: "release", session: number, epoch, packetId }, (result) => {
      receipts.delete(packetId);
      settle(result);
    });
    client.slowDown();
    return;
  }
  receipts.delete(packetId);
  connection.reply(encodeAck(level, PacketType.Pubcomp, packetId, Reason.Success));
}
