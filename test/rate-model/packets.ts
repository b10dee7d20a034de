/** Encodes the packets that devices send, and the payloads by which the model recognises their messages. */
import { packet, text } from "../../load/lib/mqtt-packets.ts";
import type { ConnectionRecord, Message } from "./history.ts";
import type { Device } from "./program.ts";

export const PINGREQ = Buffer.of(0xc0, 0);
export const DISCONNECT = Buffer.of(0xe0, 0);
const NUMBER_BYTES = 8;
const WILL = "will of ";
/** The properties of a CONNECT with a Session Expiry Interval of a week. */
const LASTING = Buffer.of(5, 0x11, 0, 0x09, 0x3a, 0x80);

function noProperties({ level }: Device): Buffer[] {
  return level === 5 ? [Buffer.of(0)] : [];
}

function twoBytes(number: number): Buffer {
  return Buffer.of(number >> 8, number & 255);
}

export function connectPacket({ device, clientId, name }: ConnectionRecord): Buffer {
  const { level, isPersistent, will } = device;
  const flags = 0xc0 | (will === "none" ? 0 : 0x04) | (isPersistent ? 0 : 0x02);
  const willTopic = `${will === "same topic" ? "data" : "status"}/${device.name}`;
  return packet(
    0x10,
    text("MQTT"),
    Buffer.of(level, flags),
    twoBytes(device.keepAliveSeconds),
    ...(level === 5 && isPersistent ? [LASTING] : noProperties(device)),
    text(clientId),
    ...(will === "none" ? [] : [...noProperties(device), text(willTopic), text(WILL + name)]),
    text(device.user.name),
    text("pw"),
  );
}

/** Returns the parts of a PUBLISH that follow its fixed header. */
export function publishBody(device: Device, { number, qos, packetId, payloadBytes }: Message): Buffer {
  const payload = Buffer.alloc(payloadBytes, " ");
  payload.write(`${number}`);
  const id = qos === 0 ? [] : [twoBytes(packetId)];
  return Buffer.concat([text(`data/${device.name}`), ...id, ...noProperties(device), payload]);
}

export function commandTopic(device: Device): string {
  return `commands/${device.name}`;
}

export function subscribePacket(device: Device, packetId: number): Buffer {
  return packet(0x82, twoBytes(packetId), ...noProperties(device), text(commandTopic(device)), Buffer.of(2));
}

/** Encodes a PUBACK, PUBREC, PUBREL or PUBCOMP, given its first byte. */
export function ackPacket(first: number, packetId: number): Buffer {
  return packet(first, twoBytes(packetId));
}

/** Returns the number of the message that has this payload. */
export function numberIn(payload: Uint8Array): number {
  return Number(Buffer.from(payload.subarray(0, NUMBER_BYTES)).toString());
}

/** Returns the name of the connection whose will has this payload, or `null` for another message. */
export function willOwnerIn(payload: Uint8Array): string | null {
  return payload[0] === WILL.charCodeAt(0) ? Buffer.from(payload).toString().slice(WILL.length) : null;
}
