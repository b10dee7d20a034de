/** Tests how a bridge decodes the packets that it receives. */
import * as fc from "fast-check";
import { generate, type IPublishPacket } from "mqtt-packet";
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import {
  decodeClientPublish,
  encodeClientPublish,
  type Publish,
  pubackOf,
} from "../../../src/protocols/mqtt-client/publish.ts";
import type { LinkMessage } from "../../../src/services/consumers/bridge/link.ts";
import {
  buildMessageProperties,
  readMessageProperties,
} from "../../../src/state-machine/message-properties.ts";

const V5 = { protocolVersion: 5 };
const PACKET = {
  cmd: "publish",
  topic: "a",
  payload: Buffer.of(1),
  qos: 1,
  retain: false,
  dup: false,
  messageId: 1,
} as const;

function parsed(bytes: Buffer): Publish {
  const start = bytes.findIndex((byte, at) => at > 0 && byte < 128) + 1;
  return decodeClientPublish(5, bytes[0]!, bytes, start, bytes.length);
}

function comparable({ properties, payload, ...rest }: LinkMessage) {
  const all = readMessageProperties(properties);
  return {
    ...rest,
    ...all,
    payload: Buffer.from(payload).toString("hex"),
    correlationData: all.correlationData && [...all.correlationData],
  };
}

const anyMessage: fc.Arbitrary<LinkMessage> = fc.record({
  topic: fc.constantFrom("a", "praça/1"),
  payload: fc.constantFrom(0, 1, 110, 16_370).map((bytes) => new Uint8Array(bytes + 2).fill(7).subarray(2)),
  contentType: fc.constantFrom("", "text/plain; é"),
  qos: fc.constant(1),
  retain: fc.boolean(),
  expirySeconds: fc.constantFrom(0, 1, 0xffff_ffff),
  properties: fc
    .record({
      payloadFormat: fc.constantFrom(0, 1),
      responseTopic: fc.constantFrom("", "reply/é"),
      correlationData: fc.option(fc.uint8Array({ maxLength: 150 })),
      userProperties: fc.array(
        fc.tuple(fc.constantFrom("", "a", "7", "__proto__", "length"), fc.constantFrom("x", "é", "")),
        { maxLength: 5 },
      ),
    })
    .map(buildMessageProperties),
});

it("any message survives encoding and decoding unchanged", async () => {
  await fc.assert(
    fc.property(anyMessage, (message) => {
      const bytes = encodeClientPublish(message, 1, message.retain, true);
      expect(comparable(parsed(bytes))).toEqual({ ...comparable(message), packetId: 1, problem: "" });
    }),
  );
});

it("an expiry interval of 0 is decoded as 1 second, not as no expiry", () => {
  expect(parsed(generate({ ...PACKET, properties: { messageExpiryInterval: 0 } }, V5))).toMatchObject({
    expirySeconds: 1,
  });
});

it.each([
  ["a long content type", { contentType: "x".repeat(limits.contentTypeBytesMax + 1) }],
  ["a NUL in the content type", { contentType: "a\0" }],
  ["two content types", { contentType: ["a", "b"] }],
  ["a wildcard in the response topic", { responseTopic: "a/#" }],
  ["a NUL in a user property", { userProperties: { a: "\0" } }],
])("a message with %s is marked invalid", (_, properties) => {
  expect(parsed(generate({ ...PACKET, properties } as IPublishPacket, V5))).toMatchObject({
    topic: "a",
    packetId: 1,
    problem: expect.stringMatching(/./),
  });
});

it("a bridge encodes PUBACK exactly as the mqtt-packet library does", () => {
  expect(pubackOf(0x1234)).toEqual(generate({ cmd: "puback", messageId: 0x1234 }));
});
