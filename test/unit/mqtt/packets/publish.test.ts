/** Tests decoding PUBLISH (MQTT 3.1.1 and 5.0, 3.3). */
import { describe, expect, it } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { type PublishPacket, readPublish } from "../../../../src/protocols/mqtt/packets/publish.ts";
import { bytes, measured, text } from "../../../integration/mqtt/support/raw-client.ts";
import { MALFORMED, outcome, PROTOCOL_ERROR } from "./outcome.ts";

/** Decodes a PUBLISH, and returns it with its topic as a string. */
function publish(level: 4 | 5, first: number, body: string | Buffer): unknown {
  return outcome(body, (chunk, start, end) => {
    const { topicStart, topicEnd, ...packet } = readPublish(level, first, chunk, start, end);
    return { ...packet, topic: chunk.toString("utf8", topicStart, topicEnd) };
  });
}

const PLAIN = {
  topic: "a/b",
  qos: 0,
  isDup: false,
  retain: false,
  packetId: 0,
  topicAlias: 0,
  payload: Buffer.from("hi"),
  contentType: "",
  expirySeconds: null,
  properties: new Uint8Array(0),
  fault: null,
};

describe("PUBLISH in 3.1.1", () => {
  it.each([
    ["QoS 0", 0x30, "00 03 'a/b' 'hi'", {}],
    ["QoS 1", 0x32, "00 03 'a/b' 12 34 'hi'", { qos: 1, packetId: 0x1234 }],
    ["QoS 2", 0x34, "00 03 'a/b' ff ff 'hi'", { qos: 2, packetId: 65_535 }],
    ["DUP and RETAIN", 0x3b, "00 03 'a/b' 00 01 'hi'", { qos: 1, packetId: 1, isDup: true, retain: true }],
    ["no payload", 0x31, "00 03 'a/b'", { retain: true, payload: Buffer.alloc(0) }],
    ["a payload that looks like a property", 0x30, "00 03 'a/b' 02 01 01", { payload: bytes("02 01 01") }],
    ["an empty topic, which is validated later", 0x30, "00 00 'hi'", { topic: "" }],
  ])("is decoded with %s", (_what, first, script, wanted) => {
    expect(publish(4, first, script)).toEqual({ ...PLAIN, ...wanted });
  });

  it.each([
    ["packet id 0 (MQTT-2.3.1-1)", 0x32, "00 03 'a/b' 00 00 'hi'", PROTOCOL_ERROR],
    ["a topic beyond the end", 0x30, "00 09 'a/b'", MALFORMED],
    ["a truncated topic length", 0x30, "00", MALFORMED],
    ["an empty body", 0x30, "", MALFORMED],
    ["a truncated packet id", 0x32, "00 03 'a/b' 00", MALFORMED],
  ])("refuses %s", (_what, first, script, refusal) => {
    expect(publish(4, first, script)).toEqual(refusal);
  });
});

describe("PUBLISH in 5.0", () => {
  it.each([
    ["no properties", "00", {}],
    ["a content type (3.3.2.3.9)", "08 03 00 05 'a/b;c'", { contentType: "a/b;c" }],
    ["an expiry (3.3.2.3.3)", "05 02 00 00 01 00", { expirySeconds: 256 }],
    ["an expiry of 0", "05 02 00 00 00 00", { expirySeconds: 0 }],
    ["an alias (3.3.2.3.4)", "03 23 00 07", { topicAlias: 7 }],
    ["a valid UTF-8 payload declared as such (3.3.2.3.2)", "02 01 01", { properties: bytes("01 01") }],
    [
      "forwarded properties, unchanged and in order",
      "11 26 00 01 'a' 00 01 'b' 01 00 09 00 01 ff 08 00 01 'r'",
      null,
    ],
    [
      "forwarded properties interleaved with others",
      "14 26 00 01 'a' 00 00 02 00 00 00 01 01 01 23 00 07 08 00 01 'r'",
      { expirySeconds: 1, topicAlias: 7, properties: bytes("26 00 01 'a' 00 00 01 01 08 00 01 'r'") },
    ],
    [
      "a forwarded property after one that is not forwarded",
      "06 23 00 07 09 00 00",
      { topicAlias: 7, properties: bytes("09 00 00") },
    ],
  ])("is decoded with %s", (_what, script, wanted) => {
    const properties = bytes(script);
    const packet = publish(5, 0x30, Buffer.concat([text("a/b"), properties, Buffer.from("hi")]));
    expect(packet).toEqual({ ...PLAIN, ...(wanted ?? { properties: properties.subarray(1) }) });
  });

  it("may have an empty topic if it has a topic alias (3.3.2.3.4)", () => {
    expect(publish(5, 0x30, "00 00 03 23 00 07 'hi'")).toEqual({ ...PLAIN, topic: "", topicAlias: 7 });
  });

  it("is marked invalid if its payload is wrongly declared as UTF-8 (3.3.2.3.2)", () => {
    expect(publish(5, 0x32, "00 03 'a/b' 00 01 02 01 01 c3 28")).toMatchObject({
      fault: { code: "payload_format_invalid" },
    });
    expect(publish(5, 0x32, "00 03 'a/b' 00 01 02 01 00 c3 28")).toMatchObject({ fault: null });
    expect(publish(5, 0x32, "00 03 'a/b' 00 01 02 01 01 00 'a'")).toMatchObject({ fault: null });
  });

  it("returns the payload and contiguous properties without copying", () => {
    const chunk = bytes("00 03 'a/b' 09 01 01 26 00 01 'a' 00 01 'b' 'hi'");
    chunk[5] = 9;
    const { payload, properties } = readPublish(5, 0x30, chunk, 0, chunk.length);
    expect(payload.buffer).toBe(chunk.buffer);
    expect(properties.buffer).toBe(chunk.buffer);
  });

  it.each([
    ["neither topic nor alias (3.3.2.3.4)", 0x30, "00 00 00 'hi'", PROTOCOL_ERROR],
    ["neither topic nor alias among properties", 0x30, "00 00 02 01 00 'hi'", PROTOCOL_ERROR],
    ["a subscription identifier (MQTT-3.3.4-6)", 0x30, "00 03 'a/b' 02 0b 01 'hi'", PROTOCOL_ERROR],
    ["packet id 0 (MQTT-2.2.1-3)", 0x34, "00 03 'a/b' 00 00 00 'hi'", PROTOCOL_ERROR],
    ["no property length", 0x30, "00 03 'a/b'", MALFORMED],
    ["properties beyond the end", 0x30, "00 03 'a/b' 05 01 00", MALFORMED],
    ["a truncated packet id", 0x32, "00 03 'a/b' 00", MALFORMED],
  ])("refuses %s", (_what, first, script, refusal) => {
    expect(publish(5, first, script)).toEqual(refusal);
  });

  it("is marked invalid if its properties exceed the size limit", () => {
    const value = text("v".repeat(60_000));
    const pairs = Buffer.concat([bytes("26 00 01 'a'"), value, bytes("26 00 01 'b'"), value]);
    expect(pairs.length).toBeGreaterThan(limits.messagePropertiesBytesMax);
    const body = Buffer.concat([text("a/b"), measured(pairs), Buffer.from("hi")]);
    expect(publish(5, 0x30, body)).toMatchObject({ topic: "a/b", fault: { code: "properties_too_large" } });
  });

  it("is marked invalid if its content type is too long, but its alias is still read", () => {
    const type = text("t".repeat(limits.contentTypeBytesMax + 1));
    const body = Buffer.concat([text("a/b"), bytes("87 02 23 00 07 03"), type]);
    expect(publish(5, 0x30, body)).toMatchObject({ topicAlias: 7, fault: { code: "properties_too_large" } });
  });
});

describe("an oversized PUBLISH of which only a prefix was buffered", () => {
  const skimmed = (body: Buffer): PublishPacket => readPublish(5, 0x32, body, 0, body.length, 1_000_000);

  it("yields its packet id and alias, and its payload is not validated", () => {
    const packet = skimmed(bytes("00 03 'a/b' 00 01 05 01 01 23 00 07 c3"));
    expect(packet).toMatchObject({ packetId: 1, topicAlias: 7, payload: bytes("c3"), fault: null });
  });

  it("is marked properties_too_large if its properties are cut off", () => {
    const packet = skimmed(bytes("00 00 00 01 ff 7f 26 00 01 'a' 00 01"));
    expect(packet).toMatchObject({ packetId: 1, fault: { code: "properties_too_large" } });
  });
});
