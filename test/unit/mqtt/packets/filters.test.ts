/** Tests the SUBSCRIBE, SUBACK, UNSUBSCRIBE and UNSUBACK packets (MQTT 3.1.1 and 5.0, 3.8 to 3.11). */
import { describe, expect, it } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { Reason } from "../../../../src/protocols/mqtt/packets/reason-codes.ts";
import {
  decodeSubscribe,
  decodeUnsubscribe,
  encodeSuback,
  encodeUnsuback,
} from "../../../../src/protocols/mqtt/packets/subscribe.ts";
import { bytes, text } from "../../../integration/mqtt/support/raw-client.ts";
import { MALFORMED, outcome, PROTOCOL_ERROR } from "./outcome.ts";

const subscribe = (level: 4 | 5, body: string | Buffer) =>
  outcome(body, (...range) => decodeSubscribe(level, ...range));
const unsubscribe = (level: 4 | 5, body: string | Buffer) =>
  outcome(body, (...range) => decodeUnsubscribe(level, ...range));

const PLAIN = {
  filter: "a/+",
  share: "",
  qos: 0,
  noLocal: false,
  retainAsPublished: false,
  retainHandling: 0,
  subscriptionId: 0,
};

/** Well-formed filters for SUBSCRIBE and UNSUBSCRIBE, with their parsed form, or `null` if the filter is rejected. */
const FILTERS: readonly (readonly [string, string, { filter: string; share: string } | null])[] = [
  ["# is accepted", "#", { filter: "#", share: "" }],
  ["empty levels are accepted", "/+//#", { filter: "/+//#", share: "" }],
  ["the broker's own topics are accepted", "$SYS/#", { filter: "$SYS/#", share: "" }],
  [
    "a shared subscription is split into share name and filter (4.8.2)",
    "$share/g/a/+/#",
    { filter: "a/+/#", share: "g" },
  ],
  ["a shared filter may start with /", "$share/g//a", { filter: "/a", share: "g" }],
  [
    "a second share prefix is part of the filter",
    "$share/g/$share/h/a",
    { filter: "$share/h/a", share: "g" },
  ],
  [
    "a first level that only resembles the share prefix is an ordinary filter",
    "$shares/g/a",
    { filter: "$shares/g/a", share: "" },
  ],
  ["the share prefix alone is an ordinary filter", "$share", { filter: "$share", share: "" }],
  ["an empty share name is rejected (MQTT-4.8.2-1)", "$share//a", null],
  ["a share name with + is rejected (MQTT-4.8.2-2)", "$share/g+/a", null],
  ["a share name with # is rejected (MQTT-4.8.2-2)", "$share/#/a", null],
  ["a shared subscription without a filter is rejected (MQTT-4.8.2-2)", "$share/g", null],
  ["a shared subscription with an empty filter is rejected (MQTT-4.8.2-2)", "$share/g/", null],
  ["a filter with too many levels is rejected", "/".repeat(limits.topicLevelsMax), null],
  ["a filter that is too long is rejected", "a".repeat(limits.topicBytesMax + 1), null],
  ["a share name that is too long is rejected", `$share/${"g".repeat(limits.topicBytesMax + 1)}/a`, null],
];

/** Filters that make the whole packet malformed. */
const ILL_FORMED: readonly (readonly [string, string | Buffer])[] = [
  ["that is empty (MQTT-4.7.3-1)", ""],
  ["with # before its last level (MQTT-4.7.1-1)", "a/#/b"],
  ["with # beside another character (MQTT-4.7.1-1)", "a#"],
  ["with another character beside #", "#a"],
  ["with + beside another character (MQTT-4.7.1-2)", "a+/b"],
  ["with another character beside +", "+a"],
  ["with two +", "a/++"],
  ["with two #", "##"],
  ["with / after #", "#/"],
  ["that is invalid inside a shared subscription", "$share/g/a+"],
  ["with NUL (MQTT-1.5.4-2)", "a\0"],
  ["with a control character (1.5.4)", "a\u001f"],
  ["with another control character (1.5.4)", "a\u0080"],
  ["with a non-character (1.5.4)", "a\ufffe"],
  ["that is not UTF-8 (MQTT-1.5.4-1)", bytes("c3 28")],
  ["with an encoded surrogate (MQTT-1.5.4-1)", bytes("ed a0 80")],
];

function field(filter: string | Buffer): Buffer {
  return typeof filter === "string" ? text(filter) : Buffer.concat([Buffer.from([0, filter.length]), filter]);
}

describe("filters", () => {
  it.each(FILTERS)("%s", (_what, filter, wanted) => {
    const body = Buffer.concat([bytes("00 01 00"), field(filter)]);
    expect(subscribe(5, Buffer.concat([body, bytes("00")]))).toEqual({
      packetId: 1,
      subscriptions: [wanted && { ...PLAIN, ...wanted }],
    });
    expect(unsubscribe(5, body)).toEqual({ packetId: 1, filters: [wanted] });
  });

  it.each(ILL_FORMED)("a filter %s is malformed", (_what, filter) => {
    const good = bytes("00 01 00 00 01 'a'");
    expect(subscribe(5, Buffer.concat([good, bytes("00"), field(filter), bytes("00")]))).toEqual(MALFORMED);
    expect(unsubscribe(5, Buffer.concat([good, field(filter)]))).toEqual(MALFORMED);
  });

  it("a packet with more filters than the limit is rejected", () => {
    const filters = new Array<Buffer>(limits.packetFiltersMax + 1).fill(bytes("00 01 'a' 00"));
    const refusal = { code: "too_many_subscriptions", reason: 0x97 };
    expect(subscribe(4, Buffer.concat([bytes("00 01"), ...filters]))).toEqual(refusal);
    expect(subscribe(4, Buffer.concat([bytes("00 01"), ...filters.slice(1)]))).not.toHaveProperty("code");
    const names = filters.map((one) => one.subarray(0, 3));
    expect(unsubscribe(4, Buffer.concat([bytes("00 01"), ...names]))).toEqual(refusal);
  });
});

describe("SUBSCRIBE", () => {
  it.each([
    ["QoS 0", "00", {}],
    ["QoS 1", "01", { qos: 1 }],
    ["QoS 2", "02", { qos: 2 }],
    ["no local", "04", { noLocal: true }],
    ["retain as published", "08", { retainAsPublished: true }],
    ["Retain Handling 1", "10", { retainHandling: 1 }],
    ["Retain Handling 2", "20", { retainHandling: 2 }],
    ["all options together", "2e", { qos: 2, noLocal: true, retainAsPublished: true, retainHandling: 2 }],
  ])("decodes %s (3.8.3.1)", (_what, options, wanted) => {
    expect(subscribe(5, `00 01 00 00 03 'a/+' ${options}`)).toEqual({
      packetId: 1,
      subscriptions: [{ ...PLAIN, ...wanted }],
    });
  });

  it("applies one subscription identifier to all its filters (3.8.2.1.2)", () => {
    expect(subscribe(5, "12 34 03 0b ff 7f 00 01 'a' 00 00 01 'b' 01")).toEqual({
      packetId: 0x1234,
      subscriptions: [
        { ...PLAIN, filter: "a", subscriptionId: 16_383 },
        { ...PLAIN, filter: "b", qos: 1, subscriptionId: 16_383 },
      ],
    });
  });

  it.each([
    ["packet id 0 (MQTT-2.2.1-3)", 5, "00 00 00 00 01 'a' 00", MALFORMED],
    ["no filter (MQTT-3.8.3-2)", 5, "00 01 00", MALFORMED],
    ["no property length", 5, "00 01", MALFORMED],
    ["QoS 3", 5, "00 01 00 00 01 'a' 03", MALFORMED],
    ["retain handling 3 (3.8.3.1)", 5, "00 01 00 00 01 'a' 30", MALFORMED],
    ["reserved option bits (MQTT-3.8.3-5)", 5, "00 01 00 00 01 'a' 40", MALFORMED],
    ["the other reserved option bit (MQTT-3.8.3-5)", 5, "00 01 00 00 01 'a' 80", MALFORMED],
    ["No Local on a shared subscription (MQTT-3.8.3-4)", 5, "00 01 00 00 0a '$share/g/a' 04", PROTOCOL_ERROR],
    ["a filter without options", 5, "00 01 00 00 01 'a'", MALFORMED],
    ["a filter beyond the end", 5, "00 01 00 00 09 'a' 00", MALFORMED],
    ["a truncated packet id", 5, "00", MALFORMED],
    ["packet id 0 (MQTT-2.3.1-1)", 4, "00 00 00 01 'a' 00", MALFORMED],
    ["no filter (MQTT-3.8.3-3)", 4, "00 01", MALFORMED],
    ["QoS 3 (MQTT-3-8.3-4)", 4, "00 01 00 01 'a' 03", MALFORMED],
    ["an option of 5.0 (MQTT-3-8.3-4)", 4, "00 01 00 01 'a' 04", MALFORMED],
    ["retain handling of 5.0 (MQTT-3-8.3-4)", 4, "00 01 00 01 'a' 10", MALFORMED],
  ] as const)("is rejected with %s at protocol level %i", (_what, level, script, refusal) => {
    expect(subscribe(level, script)).toEqual(refusal);
  });

  it("accepts shared subscriptions in 3.1.1 too, as other brokers do", () => {
    expect(subscribe(4, "00 01 00 0a '$share/g/a' 01")).toMatchObject({
      subscriptions: [{ filter: "a", share: "g", qos: 1 }],
    });
  });
});

describe("UNSUBSCRIBE", () => {
  it.each([
    ["packet id 0 (MQTT-2.2.1-3)", 5, "00 00 00 00 01 'a'"],
    ["no filter (MQTT-3.10.3-2)", 5, "00 01 00"],
    ["no property length", 5, "00 01"],
    ["no filter (MQTT-3.10.3-2)", 4, "00 01"],
    ["a filter beyond the end", 4, "00 01 00 09 'a'"],
  ] as const)("is rejected with %s at protocol level %i", (_what, level, script) => {
    expect(unsubscribe(level, script)).toEqual(MALFORMED);
  });
});

describe("SUBACK and UNSUBACK", () => {
  const codes = [Reason.GrantedQos2, Reason.Success, Reason.TopicFilterInvalid, Reason.QuotaExceeded];

  it("SUBACK has one code per filter, in order (MQTT-3.8.4-6)", () => {
    expect(encodeSuback(5, 0x1234, codes)).toEqual(bytes("90 07 12 34 00 02 00 8f 97"));
  });

  it("SUBACK in 3.1.1 maps every failure to 0x80 (3.9.3)", () => {
    expect(encodeSuback(4, 0x1234, codes)).toEqual(bytes("90 06 12 34 02 00 80 80"));
  });

  it("UNSUBACK has reason codes only in 5.0 (MQTT-3.11.3-1)", () => {
    const answers = [Reason.Success, Reason.NoSubscriptionExisted];
    expect(encodeUnsuback(5, 0x1234, answers)).toEqual(bytes("b0 05 12 34 00 00 11"));
    expect(encodeUnsuback(4, 0x1234, answers)).toEqual(bytes("b0 02 12 34"));
  });

  it("a SUBACK with 200 codes has a two-byte Remaining Length", () => {
    const many = Array.from({ length: 200 }, () => Reason.GrantedQos1);
    expect(encodeSuback(4, 1, many).subarray(0, 5)).toEqual(bytes("90 ca 01 00 01"));
  });
});
