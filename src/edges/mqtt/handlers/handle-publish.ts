/**
 * PUBLISH (MQTT 3.1.1 and 5.0, 3.3): the path that every message takes. The acknowledgement is written when the message is committed,
 * never before.
 */

import { ERROR_CODES } from "../../../errors.js";
import { limits } from "../../../limits.js";
import type { Client } from "../client.js";
import type { AckType } from "../packets/acknowledgement.js";
import { PacketType } from "../packets/protocol.js";
import { type MessageFault, type PublishPacket, readPublish } from "../packets/publish.js";
import { PacketRefused } from "../refusal.js";
import { refuseMessage } from "../refused-message.js";

/**
 * Submits the message, or refuses it by itself; `skipped` bytes of its packet were too many to be kept. Throws `PacketRefused`: what `readPublish`
 * and `TopicCache.read` throw, a bad topic alias, `isOverRate` at QoS 0, which has no answer to say it in.
 */
export function handlePublish(
  client: Client,
  first: number,
  bytes: Buffer,
  start: number,
  end: number,
  skipped: number,
  isOverRate = false,
): void {
  const { context, session, publishes } = client;
  const packet = readPublish(client.level, first, bytes, start, end, skipped);
  const { qos, packetId, payload } = packet;
  const topic =
    packet.topicAlias === 0
      ? context.topics.read(bytes, packet.topicStart, packet.topicEnd)
      : aliasedTopic(client, packet, bytes);
  const payloadBytes = payload.length + skipped;
  if (topic === null || packet.fault !== null || payloadBytes > context.payloadBytesMax) {
    refuse(client, packet, topic ?? textOf(packet, bytes), payloadBytes, faultOf(client, packet, topic));
    return;
  }
  if (isOverRate && qos === 0) throw new PacketRefused(RATE_LIMITED.code, RATE_LIMITED.detail);
  if (isOverRate || !client.access.rights.mayWrite(topic)) {
    refuse(client, packet, topic, payloadBytes, isOverRate ? RATE_LIMITED : NOT_AUTHORIZED);
    return;
  }
  if (qos === 2 && isRepeated(client, packetId)) return;
  context.broker.submit(
    {
      kind: "publish",
      topic,
      messages: [
        {
          // A view of the received chunk, as the properties are: `submit` copies them before it returns.
          payload,
          contentType: packet.contentType,
          qos,
          retain: packet.retain,
          expiresAtMs:
            packet.expirySeconds === null ? 0 : context.broker.nowMs() + packet.expirySeconds * 1000,
          properties: packet.properties,
        },
      ],
      autoCreate: context.autoCreate,
      idempotency: null,
      publisher: session.number,
      receipt: qos === 2 && session.isKept ? { epoch: session.epoch, packetId } : null,
    },
    publishes.open(answerType(qos), packetId, payload.length, topic),
  );
  client.slowDown();
}

const NOT_AUTHORIZED: MessageFault = { code: "not_authorized", detail: ERROR_CODES.not_authorized };
const RATE_LIMITED: MessageFault = { code: "rate_limited", detail: ERROR_CODES.rate_limited };

function answerType(qos: 0 | 1 | 2): AckType | 0 {
  if (qos === 0) return 0;
  return qos === 1 ? PacketType.Puback : PacketType.Pubrec;
}

/** The topic that the alias stands for, from now on if the packet names one (3.3.2.3.4). */
function aliasedTopic(
  { aliases, context }: Client,
  { topicAlias, topicStart, topicEnd }: PublishPacket,
  bytes: Buffer,
): string | null {
  if (topicStart === topicEnd) return aliases.get(topicAlias);
  const topic = context.topics.read(bytes, topicStart, topicEnd);
  aliases.set(topicAlias, topic);
  return topic;
}

/**
 * QoS 2: the identifier is in use until PUBREL. What a session that is kept has received, the group knows, and appends once (4.3.3); of the
 * others this connection knows it. Returns whether the message was received before, which is answered.
 */
function isRepeated({ receipts, session, publishes }: Client, packetId: number): boolean {
  const isKnown = receipts.has(packetId) && !session.isKept;
  receipts.add(packetId);
  if (isKnown) publishes.answer(PacketType.Pubrec, packetId);
  return isKnown;
}

/** What is wrong with a message that is not taken. */
function faultOf({ context }: Client, { fault }: PublishPacket, topic: string | null): MessageFault {
  if (topic === null) return { code: "invalid_topic", detail: ERROR_CODES.invalid_topic };
  return (
    fault ?? {
      code: "payload_too_large",
      detail: `${ERROR_CODES.payload_too_large} (${context.payloadBytesMax} bytes)`,
    }
  );
}

/** A topic name that no client may publish to, as far as it would be good; "" where an alias stands for it. */
function textOf({ topicStart, topicEnd }: PublishPacket, bytes: Buffer): string {
  return bytes.toString("utf8", topicStart, Math.min(topicEnd, topicStart + limits.topicBytesMax));
}

function refuse(
  client: Client,
  { qos, packetId }: PublishPacket,
  topic: string,
  payloadBytes: number,
  fault: MessageFault,
): void {
  const type = answerType(qos);
  const answer = refuseMessage(client, { type, packetId, topic, payloadBytes }, fault);
  if (type !== 0) client.publishes.answer(type, packetId, answer);
}
