/** Tests validation of fixed headers (MQTT 3.1.1, 2.2; 5.0, 2.1): every possible first byte, and the Remaining Length. */
import { describe, expect, it } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import {
  checkHeader,
  checkLength,
  PACKET_BYTES_MAX,
  publishBytesMax,
} from "../../../../src/protocols/mqtt/packets/fixed-header.ts";
import { MALFORMED, PROTOCOL_ERROR, refusalOr } from "./outcome.ts";

const PAYLOAD_MAX = 1_000_000;
const check = (level: 4 | 5, first: number, length: number) =>
  refusalOr(() => {
    checkHeader(level, first, length, PAYLOAD_MAX);
    return "good";
  });

/** The first bytes that a client may send, each with a length that is valid in both protocol versions. */
const GOOD: ReadonlyMap<number, number> = new Map([
  [0x10, 20],
  [0x30, 20],
  [0x31, 20],
  [0x32, 20],
  [0x33, 20],
  [0x34, 20],
  [0x35, 20],
  [0x3a, 20],
  [0x3b, 20],
  [0x3c, 20],
  [0x3d, 20],
  [0x40, 2],
  [0x50, 2],
  [0x62, 2],
  [0x70, 2],
  [0x82, 20],
  [0xa2, 20],
  [0xc0, 0],
  [0xe0, 0],
]);
/** The first bytes that only servers send. */
const FROM_SERVERS = [0x20, 0x90, 0xb0, 0xd0];

describe.each([4, 5] as const)("protocol level %i", (level) => {
  it("each of the 256 first bytes is accepted or rejected as the standard requires", () => {
    for (let first = 0; first < 256; first += 1) {
      const type = first >> 4;
      const isReserved = type === 0 || (type === 15 && level === 4);
      const isGood = GOOD.has(first) || (first === 0xf0 && level === 5);
      const wanted = isGood
        ? "good"
        : isReserved
          ? { ...MALFORMED, reason: 0x82 }
          : FROM_SERVERS.includes(first)
            ? PROTOCOL_ERROR
            : MALFORMED;
      expect([first, check(level, first, GOOD.get(first) ?? 0)]).toEqual([first, wanted]);
    }
  });
});

describe("the Remaining Length", () => {
  it.each([
    [0, 1, true],
    [127, 1, true],
    [127, 2, false],
    [128, 2, true],
    [16_383, 3, false],
    [16_384, 3, true],
    [2_097_151, 4, false],
    [2_097_152, 4, true],
    [268_435_455, 4, true],
  ])(
    "%i encoded in %i bytes is valid in 5.0: %s (MQTT-1.5.5-1), and always valid in 3.1.1",
    (length, lengthBytes, isGood) => {
      const say = (level: 4 | 5) => refusalOr(() => checkLength(level, length, lengthBytes));
      expect([say(4), say(5)]).toEqual([undefined, isGood ? undefined : MALFORMED]);
    },
  );

  it.each([
    ["PUBACK", 0x40],
    ["PUBREC", 0x50],
    ["PUBREL", 0x62],
    ["PUBCOMP", 0x70],
  ])("of %s must be 2 in 3.1.1, but may be larger in 5.0", (_name, first) => {
    expect([1, 3].map((length) => check(4, first, length))).toEqual([MALFORMED, MALFORMED]);
    expect(check(5, first, 3)).toBe("good");
  });

  it("must be 0 for PINGREQ (3.12), and for DISCONNECT in 3.1.1 (3.14)", () => {
    expect([4, 5].map((level) => check(level === 4 ? 4 : 5, 0xc0, 1))).toEqual([MALFORMED, MALFORMED]);
    expect(check(4, 0xe0, 1)).toEqual(MALFORMED);
    expect(check(5, 0xe0, 1)).toBe("good");
  });

  it("of PUBLISH may be the protocol maximum (2.1.4), because the message's size is checked later", () => {
    expect([check(4, 0x30, 0xfff_ffff), check(5, 0x30, 0xfff_ffff)]).toEqual(["good", "good"]);
    expect(PACKET_BYTES_MAX).toBe(0xfff_ffff);
  });

  it("allowed for PUBLISH is the sum of the limits for the topic, packet id, properties and payload", () => {
    const longest = PAYLOAD_MAX + 2 + limits.topicBytesMax + 2;
    // The content type, expiry and topic alias are allowed on top of the limit on properties. The 4 below is the property length.
    const own = 3 + limits.contentTypeBytesMax + 5 + 3;
    expect(publishBytesMax(4, PAYLOAD_MAX)).toBe(longest);
    expect(publishBytesMax(5, PAYLOAD_MAX)).toBe(longest + 4 + own + limits.messagePropertiesBytesMax);
  });

  it.each([
    ["CONNECT", 0x10, limits.connectPacketBytesMax],
    ["PUBACK", 0x40, limits.connectPacketBytesMax],
    ["DISCONNECT", 0xe0, limits.connectPacketBytesMax],
    ["AUTH", 0xf0, limits.connectPacketBytesMax],
    ["SUBSCRIBE", 0x82, limits.subscribePacketBytesMax],
    ["UNSUBSCRIBE", 0xa2, limits.subscribePacketBytesMax],
  ])("of %s has its own limit, beyond which the reason code is Quota Exceeded", (_name, first, ceiling) => {
    expect(check(5, first, ceiling)).toBe("good");
    expect(check(5, first, ceiling + 1)).toEqual({ code: "packet_too_large", reason: 0x97 });
  });

  it("of SUBSCRIBE may be as large as the payload limit", () => {
    const payloadMax = 2 * limits.subscribePacketBytesMax;
    const judge = (length: number) => refusalOr(() => checkHeader(5, 0x82, length, payloadMax));
    expect([judge(payloadMax), judge(payloadMax + 1)]).toEqual([
      undefined,
      { code: "packet_too_large", reason: 0x97 },
    ]);
  });
});
