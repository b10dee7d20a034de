/**
 * Encodes and decodes PUBLISH packets for the MQTT client, without side effects. Decoding uses the server's
 * code, because `mqtt-packet` would group user properties by name, lose a repeated empty one, and dominate
 * the time needed to transfer a backlog.
 */
import { limits } from "../../base/limits/limits.ts";
import { type PublishPacket, readPublish } from "../mqtt/packets/publish.ts";
import { PacketRefused } from "../mqtt/packets/refusal.ts";

export interface MqttClientMessage {
  readonly topic: string;
  readonly payload: Uint8Array;
  readonly qos: 0 | 1 | 2;
  readonly retain: boolean;
  readonly contentType: string;
  /** The MQTT 5 properties that a broker forwards with the message, in their wire encoding. */
  readonly properties: Uint8Array;
  /** The number of seconds until the message expires, or 0 if it never expires. */
  readonly expirySeconds: number;
}

export interface Publish extends MqttClientMessage {
  /** The packet identifier, or 0 at QoS 0. */
  readonly packetId: number;
  /** The reason why the message's size or properties keep it from being stored, or "" if they are valid. */
  readonly problem: string;
}

const MESSAGE_EXPIRY_INTERVAL = 0x02;
const CONTENT_TYPE = 0x03;

function lengthBytes(length: number): number {
  return length < 2 ** 7 ? 1 : length < 2 ** 14 ? 2 : length < 2 ** 21 ? 3 : 4;
}

/** Writes a Variable Byte Integer (MQTT 5.0, 1.5.5) and returns the offset after it. */
function writeLength(packet: Buffer, length: number, start: number): number {
  let at = start;
  let rest = length;
  for (; rest > 127; rest >>>= 7) at = packet.writeUInt8((rest & 127) | 128, at);
  return packet.writeUInt8(rest, at);
}

/**
 * Encodes a PUBLISH packet. Its QoS is 0 if `packetId` is 0, and otherwise the message's QoS, but at least 1.
 */
export function encodeClientPublish(
  { topic, payload, properties, contentType, expirySeconds, qos }: MqttClientMessage,
  packetId: number,
  retain: boolean,
  hasProperties: boolean,
): Buffer {
  const topicBytes = Buffer.byteLength(topic);
  const typeBytes = contentType === "" ? 0 : Buffer.byteLength(contentType);
  const ofProperties =
    properties.length + (typeBytes === 0 ? 0 : 3 + typeBytes) + (expirySeconds === 0 ? 0 : 5);
  const section = hasProperties ? lengthBytes(ofProperties) + ofProperties : 0;
  const rest = 2 + topicBytes + (packetId === 0 ? 0 : 2) + section + payload.length;
  const packet = Buffer.allocUnsafe(1 + lengthBytes(rest) + rest);
  packet[0] = 0x30 | (packetId === 0 ? 0 : Math.max(1, qos) << 1) | Number(retain);
  let at = packet.writeUInt16BE(topicBytes, writeLength(packet, rest, 1));
  at += packet.write(topic, at);
  if (packetId !== 0) at = packet.writeUInt16BE(packetId, at);
  if (hasProperties) {
    at = writeLength(packet, ofProperties, at);
    if (expirySeconds !== 0)
      at = packet.writeUInt32BE(
        Math.min(expirySeconds, 0xffff_ffff),
        packet.writeUInt8(MESSAGE_EXPIRY_INTERVAL, at),
      );
    if (typeBytes !== 0) {
      at = packet.writeUInt16BE(typeBytes, packet.writeUInt8(CONTENT_TYPE, at));
      at += packet.write(contentType, at);
    }
    packet.set(properties, at);
    at += properties.length;
  }
  packet.set(payload, at);
  return packet;
}

/**
 * Decodes the PUBLISH body in `bytes[start, end)`. The result references `bytes` without copying. `skipped` is
 * the number of bytes that were discarded from an oversized packet. Throws `PacketRefused` only if the topic and packet identifier cannot be read.
 */
export function decodeClientPublish(
  version: 4 | 5,
  first: number,
  bytes: Buffer,
  start: number,
  end: number,
  skipped = 0,
): Publish {
  let packet: PublishPacket;
  let problem = "";
  try {
    packet = readPublish(version, first, bytes, start, end, skipped);
    if (packet.fault?.code === "properties_too_large") problem = `it has ${packet.fault.detail}`;
  } catch (error) {
    if (!(error instanceof PacketRefused)) throw error;
    // Decoding failed, perhaps because of malformed MQTT 5 properties. Decode the packet as MQTT 3.1.1, which
    // has none, to get at least its topic and packet identifier. The caller can then reject it.
    // Otherwise the remote broker would redeliver it forever.
    packet = readPublish(4, first, bytes, start, end);
    problem = `its properties are malformed: ${error.message}`;
  }
  const { payload, qos, retain, contentType, properties, packetId } = packet;
  if (skipped > 0 && problem === "")
    problem = `its payload has ${payload.length + skipped} bytes, and a payload has at most ${limits.payloadBytesMax}`;
  const topic = bytes.toString("utf8", packet.topicStart, packet.topicEnd);
  // In the packet, a Message Expiry Interval of 0 means "about to expire". In our `expirySeconds`, 0 means
  // "never expires". So turn a received 0 into one second.
  const expirySeconds = packet.expirySeconds === null ? 0 : Math.max(1, packet.expirySeconds);
  return { topic, payload, qos, retain, contentType, properties, expirySeconds, packetId, problem };
}

/** Encodes a successful PUBACK, which is the same four bytes in MQTT 3.1.1 and 5.0 (MQTT 5.0, 3.4.2.1). */
export function pubackOf(packetId: number): Buffer {
  return Buffer.from([0x40, 2, packetId >> 8, packetId & 255]);
}
