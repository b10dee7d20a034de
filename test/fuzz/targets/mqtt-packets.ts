/**
 * Fuzzes MQTT 3.1.1 and 5.0 packet decoding. The first byte selects the protocol level and the chunk size. Any chunking must give
 * the same packets, only `PacketRefused` may be thrown, and accepted properties must be readable by later stages.
 */
import { isDeepStrictEqual } from "node:util";
import { decodeConnect, readLevel } from "../../../src/protocols/mqtt/packets/connect.ts";
import { checkHeader, checkLength } from "../../../src/protocols/mqtt/packets/fixed-header.ts";
import { Framer } from "../../../src/protocols/mqtt/packets/framer.ts";
import { PacketType } from "../../../src/protocols/mqtt/packets/protocol.ts";
import { readPublish } from "../../../src/protocols/mqtt/packets/publish.ts";
import { PacketRefused } from "../../../src/protocols/mqtt/packets/refusal.ts";
import {
  buildMessageProperties,
  type MessageProperties,
  readMessageProperties,
} from "../../../src/state-machine/message-properties.ts";
import { decodeSimple } from "../../integration/mqtt/support/decode-simple.ts";
import { GOOD_PACKETS } from "../../unit/mqtt/packets/good-packets.ts";
import { must, type Target } from "../target.ts";

type Level = 4 | 5;

const PAYLOAD_BYTES_MAX = 100_000;

/** Checks that accepted properties can be read and survive re-encoding, which the protocol servers rely on. */
function checkProperties(properties: Uint8Array): void {
  const read = readMessageProperties(properties);
  const again = readMessageProperties(buildMessageProperties(read));
  must(isDeepStrictEqual(plain(again), plain(read)), "properties change when they are written");
}

function plain(read: MessageProperties): object {
  const { correlationData } = read;
  return { ...read, correlationData: correlationData === null ? null : Buffer.from(correlationData) };
}

/** Decodes a packet as a connection does, without acting on it. */
function decode(level: Level, first: number, chunk: Buffer, start: number, end: number): unknown {
  const type = first >> 4;
  switch (type) {
    case PacketType.Connect: {
      const asked = readLevel(chunk, start, end);
      if (asked !== 4 && asked !== 5) return asked;
      const connect = decodeConnect(asked, chunk, start, end);
      if (connect.will !== null) checkProperties(connect.will.properties);
      return connect;
    }
    case PacketType.Publish: {
      const { topicStart, topicEnd, payload, properties, ...read } = readPublish(
        level,
        first,
        chunk,
        start,
        end,
      );
      must(topicStart <= topicEnd && topicEnd <= end, "a topic outside its packet");
      must(payload.length <= end - start, "a payload longer than its packet");
      checkProperties(properties);
      return { ...read, properties, payload, topic: chunk.subarray(topicStart, topicEnd) };
    }
    default:
      return decodeSimple(level, type, chunk, start, end);
  }
}

/** Decodes the chunks' packets up to the first rejected one, and appends the rejection. */
function read(level: Level, chunks: readonly Buffer[]): unknown[] {
  const found: unknown[] = [];
  const framer = new Framer({
    header: (first, length, lengthBytes) => {
      checkHeader(level, first, length, PAYLOAD_BYTES_MAX);
      checkLength(level, length, lengthBytes);
      return length;
    },
    frame: (first, received, start, end) => {
      found.push(decode(level, first, received, start, end));
    },
  });
  try {
    for (const chunk of chunks) framer.push(chunk);
  } catch (error) {
    if (!(error instanceof PacketRefused)) throw error;
    found.push([error.code, error.reason]);
  }
  return found;
}

function cut(bytes: Buffer, pieceBytes: number): Buffer[] {
  const pieces: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += pieceBytes) pieces.push(bytes.subarray(at, at + pieceBytes));
  return pieces;
}

export const target: Target = {
  name: "mqtt-packets",
  inputBytesMax: 1_024,
  seeds: () =>
    ([4, 5] as const).flatMap((level) => [
      ...GOOD_PACKETS[level].map((packet, i) => Buffer.concat([Buffer.from([level + 2 * i]), packet])),
      Buffer.concat([Buffer.from([level]), ...GOOD_PACKETS[level]]),
    ]),
  dictionary: [
    "MQTT",
    "MQIsdp",
    "$share/g/a",
    "a/+/#",
    "\u0000",
    "\uffff",
    Buffer.from([0xed, 0xa0, 0x80]),
    Buffer.from([0x26]),
  ],
  run: (input) => {
    const [choice = 0] = input;
    const level = (choice & 1) === 0 ? 4 : 5;
    const bytes = input.subarray(1);
    const whole = read(level, [bytes]);
    const pieces = read(level, cut(bytes, 1 + (choice >> 1)));
    must(isDeepStrictEqual(whole, pieces), "cut into other chunks, the bytes are other packets");
  },
};
