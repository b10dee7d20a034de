/** Fuzzes the packet decoders. Any input must be decoded or rejected with `PacketRefused`, whatever bytes follow the packet. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { decodeConnect, readLevel } from "../../../../src/protocols/mqtt/packets/connect.ts";
import { checkHeader } from "../../../../src/protocols/mqtt/packets/fixed-header.ts";
import { Framer } from "../../../../src/protocols/mqtt/packets/framer.ts";
import { PacketType } from "../../../../src/protocols/mqtt/packets/protocol.ts";
import { readPublish } from "../../../../src/protocols/mqtt/packets/publish.ts";
import { readMessageProperties } from "../../../../src/state-machine/message-properties.ts";
import { decodeSimple } from "../../../integration/mqtt/support/decode-simple.ts";
import { bytes, packet, text } from "../../../integration/mqtt/support/raw-client.ts";
import { GOOD_PACKETS } from "./good-packets.ts";
import { refusalOr } from "./outcome.ts";

type Level = 4 | 5;

/** Decodes a packet as a connection does, without acting on it. */
function decode(level: Level, first: number, chunk: Buffer, start: number, end: number): unknown {
  const type = first >> 4;
  switch (type) {
    case PacketType.Connect: {
      const asked = readLevel(chunk, start, end);
      return asked === 4 || asked === 5 ? decodeConnect(asked, chunk, start, end) : asked;
    }
    case PacketType.Publish: {
      const read = readPublish(level, first, chunk, start, end);
      // The decoded properties must be readable, because the server does not validate them again.
      readMessageProperties(read.properties);
      return read;
    }
    default:
      return decodeSimple(level, type, chunk, start, end);
  }
}

/** Decodes the packets of a chunk, up to the first one that is rejected. */
function read(level: Level, chunk: Buffer): unknown[] {
  const found: unknown[] = [];
  const framer = new Framer({
    header: (first, length) => {
      checkHeader(level, first, length, 1_000_000);
      return length;
    },
    frame: (first, received, start, end) => {
      found.push(structuredClone(decode(level, first, received, start, end)));
    },
  });
  found.push(refusalOr(() => framer.push(chunk)));
  return found;
}

const level = fc.constantFrom<Level>(4, 5);
const good = level.chain((one) =>
  fc.record({ level: fc.constant(one), packet: fc.constantFrom(...GOOD_PACKETS[one]) }),
);
/** Mutations, each an offset and the byte to write there. */
const changes = fc.array(fc.record({ at: fc.nat(200), byte: fc.integer({ min: 0, max: 255 }) }), {
  minLength: 1,
  maxLength: 4,
});

it("the valid sample packets are accepted", () => {
  for (const one of [4, 5] as const) {
    for (const whole of GOOD_PACKETS[one]) expect(read(one, whole)).toEqual([expect.anything(), undefined]);
  }
});

it("random bytes cause no unexpected error", async () => {
  await fc.assert(
    fc.property(level, fc.uint8Array({ maxLength: 64 }), (one, chunk) => {
      read(one, Buffer.from(chunk));
    }),
    { numRuns: 5_000 },
  );
});

it("a random body after a valid header causes no unexpected error", async () => {
  const first = fc.constantFrom(0x10, 0x30, 0x32, 0x40, 0x62, 0x82, 0xa2, 0xe0, 0xf0);
  await fc.assert(
    fc.property(level, first, fc.uint8Array({ maxLength: 64 }), (one, header, body) => {
      read(one, packet(header, Buffer.from(body)));
    }),
    { numRuns: 10_000 },
  );
});

it("a valid packet with a few bytes changed causes no unexpected error", async () => {
  await fc.assert(
    fc.property(good, changes, (given, edits) => {
      const changed = Buffer.from(given.packet);
      for (const { at, byte } of edits) changed[at % changed.length] = byte;
      read(given.level, changed);
    }),
    { numRuns: 20_000 },
  );
});

it("a truncated or padded body with a matching length causes no unexpected error", async () => {
  await fc.assert(
    fc.property(
      good,
      fc.nat(200),
      fc.uint8Array({ maxLength: 4 }),
      fc.boolean(),
      (given, place, inserted, isCut) => {
        const body = given.packet.subarray(2);
        const at = body.length === 0 ? 0 : place % body.length;
        const rest = isCut ? Buffer.alloc(0) : body.subarray(at);
        const first = given.packet[0] ?? 0;
        read(given.level, packet(first, body.subarray(0, at), Buffer.from(inserted), rest));
      },
    ),
    { numRuns: 10_000 },
  );
});

it("bytes after a packet never change how it is decoded", async () => {
  await fc.assert(
    fc.property(good, fc.uint8Array({ maxLength: 8 }), (given, more) => {
      const [alone] = read(given.level, given.packet);
      const [first] = read(given.level, Buffer.concat([given.packet, Buffer.from(more)]));
      expect(first).toEqual(alone);
    }),
  );
});

it("maximum-size packets made of the smallest properties or filters are handled", () => {
  const times = (piece: string, room: number): Buffer => {
    const one = bytes(piece);
    return Buffer.concat(Array.from({ length: Math.floor(room / one.length) }, () => one));
  };
  const section = (content: Buffer): Buffer => {
    const { length } = content;
    const prefix = Buffer.from([(length & 127) | 128, ((length >> 7) & 127) | 128, length >> 14]);
    return Buffer.concat([prefix, content]);
  };
  const pairs = times("26 00 00 00 00", limits.connectPacketBytesMax - 100);
  const filters = times("00 01 'a' 00", limits.subscribePacketBytesMax - 100);
  expect(read(5, packet(0x10, bytes("00 04 'MQTT' 05 02 00 3c"), section(pairs), text("ab")))).toHaveLength(
    2,
  );
  expect(read(5, packet(0x40, bytes("00 01 00"), section(pairs)))).toHaveLength(2);
  expect(read(5, packet(0x30, text("a"), section(pairs)))).toHaveLength(2);
  expect(read(5, packet(0x82, bytes("00 01 00"), filters))).toEqual([
    { code: "too_many_subscriptions", reason: 0x97 },
  ]);
});
