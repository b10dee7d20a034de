/**
 * Encodes and parses the few MQTT packets that a load client needs, because a client library would be the bottleneck.
 * Section numbers refer to the standard. A packet with `properties` is encoded for MQTT 5.0, and any other packet for
 * 3.1.1.
 */
import type { Account } from "./accounts.ts";

export const CONNACK = 2;
export const PUBLISH = 3;
export const PUBACK = 4;
export const PUBREC = 5;
export const PUBREL = 6;
export const PUBCOMP = 7;
export const SUBACK = 9;

export const PACKET_IDS = 65_535;
export const NO_PROPERTIES = Buffer.alloc(0);

function lengthBytes(length: number): number[] {
  const bytes: number[] = [];
  let rest = length;
  do {
    bytes.push((rest & 127) | (rest > 127 ? 128 : 0));
    rest >>>= 7;
  } while (rest > 0);
  return bytes;
}

export function text(value: string): Buffer {
  const bytes = Buffer.from(value);
  return Buffer.concat([Buffer.from([bytes.length >> 8, bytes.length & 255]), bytes]);
}

export function packet(firstByte: number, ...parts: readonly Buffer[]): Buffer {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  return Buffer.concat([Buffer.from([firstByte, ...lengthBytes(length)]), ...parts]);
}

/** The properties (2.2.2), preceded by their length. */
function propertyParts(properties: Buffer | undefined): Buffer[] {
  return properties === undefined ? [] : [Buffer.from(lengthBytes(properties.length)), properties];
}

/** CONNECT (3.1), by default with a clean session. It has no keep-alive, so a client that stops reading is not disconnected. */
export function connectPacket(
  clientId: string,
  isClean = true,
  account?: Account,
  properties?: Buffer,
): Buffer {
  const login = account === undefined ? [] : [text(account.name), text(account.password)];
  const flags = (isClean ? 0x02 : 0) | (account === undefined ? 0 : 0xc0);
  const header = Buffer.from([properties === undefined ? 4 : 5, flags, 0, 0]);
  return packet(0x10, text("MQTT"), header, ...propertyParts(properties), text(clientId), ...login);
}

/** SUBSCRIBE (3.8) to one filter, with packet identifier 1. */
export function subscribePacket(filter: string, qos: 0 | 1 | 2, properties?: Buffer): Buffer {
  return packet(0x82, Buffer.from([0, 1]), ...propertyParts(properties), text(filter), Buffer.from([qos]));
}

/** PUBLISH (3.3). A packet identifier makes it QoS 1. */
export function publishPacket(
  topic: string,
  payload: Buffer,
  packetId?: number,
  properties?: Buffer,
): Buffer {
  if (packetId === undefined) return packet(0x30, text(topic), ...propertyParts(properties), payload);
  return packet(
    0x32,
    text(topic),
    Buffer.from([packetId >> 8, packetId & 255]),
    ...propertyParts(properties),
    payload,
  );
}

/** Encodes a PUBACK (3.4). */
export function pubackPacket(packetId: number): Buffer {
  return Buffer.from([0x40, 2, packetId >> 8, packetId & 255]);
}

export interface PublishView {
  readonly qos: number;
  readonly dup: boolean;
  readonly topic: string;
  /** The packet identifier, which is 0 at QoS 0. */
  readonly packetId: number;
  /** Where the payload begins in the packet's body. */
  readonly payloadAt: number;
}

/** Reads the variable header of a PUBLISH (3.3.2) from its body. */
export function readPublish(firstByte: number, body: Buffer): PublishView {
  const topicLength = body.readUInt16BE(0);
  const qos = (firstByte >> 1) & 3;
  const afterTopic = 2 + topicLength;
  return {
    qos,
    dup: (firstByte & 8) !== 0,
    topic: body.toString("utf8", 2, afterTopic),
    packetId: qos === 0 ? 0 : body.readUInt16BE(afterTopic),
    payloadAt: afterTopic + (qos === 0 ? 0 : 2),
  };
}

const NOTHING = Buffer.alloc(0);

/** Splits a byte stream into packets. A packet's body is a view that is valid only during the callback. */
export class PacketReader {
  readonly #onPacket: (firstByte: number, body: Buffer) => void;
  #rest: Buffer = NOTHING;

  constructor(onPacket: (firstByte: number, body: Buffer) => void) {
    this.#onPacket = onPacket;
  }

  /** Takes the next bytes; the remainder is copied, so `bytes` may be reused. */
  feed(bytes: Buffer): void {
    const data = this.#rest.length === 0 ? bytes : Buffer.concat([this.#rest, bytes]);
    let at = 0;
    while (at < data.length) {
      const end = this.#takePacket(data, at);
      if (end < 0) break;
      at = end;
    }
    this.#rest = at === data.length ? NOTHING : Buffer.from(data.subarray(at));
  }

  /** The end of the packet that begins at `at`, or -1 when it is not complete. */
  #takePacket(data: Buffer, at: number): number {
    let length = 0;
    let shift = 0;
    let cursor = at + 1;
    for (;;) {
      const byte = data[cursor];
      if (byte === undefined) return -1;
      cursor += 1;
      length += (byte & 127) << shift;
      shift += 7;
      if (byte < 128) break;
    }
    if (cursor + length > data.length) return -1;
    this.#onPacket(data[at] ?? 0, data.subarray(cursor, cursor + length));
    return cursor + length;
  }
}
