/** Encodes a bridge's PUBLISH and PUBACK, and makes messages of the packets that the `mqtt` package has read. Pure. */
import type { IClientPublishOptions, IPublishPacket } from "mqtt";
import { NO_PROPERTIES } from "../../commands/command.js";
import { buildMessageProperties } from "../../commands/message-properties.js";
import type { LinkMessage, UnfitMessage } from "../../consumers/bridge/link.js";
import { limits } from "../../limits/limits.js";

type Properties = NonNullable<IClientPublishOptions["properties"]>;

const MESSAGE_EXPIRY_INTERVAL = 0x02;
const CONTENT_TYPE = 0x03;

function lengthBytes(length: number): number {
  return length < 2 ** 7 ? 1 : length < 2 ** 14 ? 2 : length < 2 ** 21 ? 3 : 4;
}

/** Writes a variable byte integer (MQTT 5.0, 1.5.5), and returns its end. */
function writeLength(packet: Buffer, length: number, start: number): number {
  let at = start;
  let rest = length;
  for (; rest > 127; rest >>>= 7) at = packet.writeUInt8((rest & 127) | 128, at);
  return packet.writeUInt8(rest, at);
}

/**
 * A PUBLISH of QoS 1, or of QoS 0 if `packetId` is 0. The package would copy each message into a store that a bridge does not need,
 * write it in seven pieces, and group its user properties by name.
 */
export function publishOf(
  { topic, payload, properties, contentType, expirySeconds }: LinkMessage,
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
  packet[0] = 0x30 | (packetId === 0 ? 0 : 2) | Number(retain);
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

export function messageOf({
  topic,
  payload,
  qos,
  retain,
  properties: given,
}: IPublishPacket): LinkMessage | UnfitMessage {
  const { contentType = "", messageExpiryInterval } = given ?? {};
  try {
    if (Buffer.byteLength(contentType) > limits.contentTypeBytesMax || contentType.includes("\0"))
      return {
        topic,
        problem: `its content type has a NUL, or more than ${limits.contentTypeBytesMax} bytes`,
      };
    // An interval of 0 is what is left of a life that has nearly ended.
    const expirySeconds =
      messageExpiryInterval === undefined ? 0 : Math.max(1, Number(messageExpiryInterval) || 0);
    const properties = given === undefined ? NO_PROPERTIES : wireFormOf(given);
    return { topic, payload: payload as Buffer, qos, retain, contentType, properties, expirySeconds };
  } catch {
    // The package hands over a property that came twice as a list.
    return { topic, problem: "its properties are malformed" };
  }
}

function wireFormOf(given: Properties): Uint8Array {
  const { payloadFormatIndicator, responseTopic = "", correlationData = null, userProperties = {} } = given;
  if (/[+#]/.test(responseTopic)) throw new Error("a response topic has no wildcard");
  return buildMessageProperties({
    payloadFormat: payloadFormatIndicator === true ? 1 : 0,
    responseTopic,
    correlationData,
    userProperties: Object.entries(userProperties).flatMap(([name, values]) =>
      [values].flat().map((value) => [name, value] as const),
    ),
  });
}

/** A success has the same four bytes in both versions (MQTT 5.0, 3.4.2.1). */
export function pubackOf(packetId: number): Buffer {
  return Buffer.from([0x40, 2, packetId >> 8, packetId & 255]);
}
