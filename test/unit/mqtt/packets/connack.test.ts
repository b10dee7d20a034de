/** Tests encoding CONNACK (MQTT 3.1.1 and 5.0, 3.2). */
import { describe, expect, it } from "vitest";
import {
  type Connack,
  encodeConnack,
  unsupportedVersionConnack,
} from "../../../../src/protocols/mqtt/packets/connack.ts";
import { Reason } from "../../../../src/protocols/mqtt/packets/reason-codes.ts";
import { bytes } from "../../../integration/mqtt/support/raw-client.ts";

const ACCEPTED: Connack = { sessionPresent: false, reason: Reason.Success };

describe("CONNACK in 3.1.1", () => {
  it.each([
    ["success", ACCEPTED, "20 02 00 00"],
    ["Session Present (MQTT-3.2.2-2)", { ...ACCEPTED, sessionPresent: true }, "20 02 01 00"],
    [
      "a refusal without Session Present (MQTT-3.2.2-4)",
      { sessionPresent: true, reason: Reason.ServerBusy },
      "20 02 00 03",
    ],
    ["a rejected client id", { ...ACCEPTED, reason: Reason.ClientIdentifierNotValid }, "20 02 00 02"],
    ["a bad user name or password", { ...ACCEPTED, reason: Reason.BadUserNameOrPassword }, "20 02 00 04"],
    ["Not Authorized", { ...ACCEPTED, reason: Reason.NotAuthorized }, "20 02 00 05"],
    ["Quota Exceeded as Server Unavailable", { ...ACCEPTED, reason: Reason.QuotaExceeded }, "20 02 00 03"],
  ])("encodes %s", (_what, connack, wanted) => {
    expect(encodeConnack(4, connack)).toEqual(bytes(wanted));
  });

  it.each([
    ["a malformed packet (MQTT-3.1.4-1)", Reason.MalformedPacket],
    ["a cluster without a leader, because a refused client might not retry", Reason.ServerUnavailable],
  ])("is not sent for %s", (_what, reason) => {
    expect(encodeConnack(4, { ...ACCEPTED, reason })).toBeNull();
  });
});

describe("CONNACK in 5.0", () => {
  it.each([
    ["success", ACCEPTED, "20 03 00 00 00"],
    ["Session Present", { ...ACCEPTED, sessionPresent: true }, "20 03 01 00 00"],
    [
      "a refusal without Session Present (MQTT-3.2.2-6)",
      { sessionPresent: true, reason: Reason.MalformedPacket },
      "20 03 00 81 00",
    ],
    [
      "a generic reason code in place of a disallowed one (MQTT-3.2.2-8)",
      { ...ACCEPTED, reason: Reason.TopicAliasInvalid },
      "20 03 00 83 00",
    ],
    [
      "the server's limits",
      { ...ACCEPTED, receiveMax: 9, packetBytesMax: 65_536, topicAliasMax: 7 },
      "20 0e 00 00 0b 21 00 09 27 00 01 00 00 22 00 07",
    ],
    [
      "the server's session expiry and keep-alive",
      { ...ACCEPTED, expirySeconds: 0xffff_ffff, keepAliveSeconds: 60 },
      "20 0b 00 00 08 11 ff ff ff ff 13 00 3c",
    ],
    [
      "an assigned client id (3.2.2.3.7)",
      { ...ACCEPTED, assignedClientId: "id" },
      "20 08 00 00 05 12 00 02 'id'",
    ],
    [
      "a server reference (3.2.2.3.16)",
      { ...ACCEPTED, reason: Reason.UseAnotherServer, serverReference: "h:1" },
      "20 09 00 9c 06 1c 00 03 'h:1'",
    ],
    [
      "response information (3.2.2.3.15)",
      { ...ACCEPTED, responseInformation: "r" },
      "20 07 00 00 04 1a 00 01 'r'",
    ],
    [
      "a reason string and user properties",
      { ...ACCEPTED, reasonString: "ok", userProperties: [["a", "b"] as const] },
      "20 0f 00 00 0c 1f 00 02 'ok' 26 00 01 'a' 00 01 'b'",
    ],
  ])("encodes %s", (_what, connack, wanted) => {
    expect(encodeConnack(5, connack)).toEqual(bytes(wanted));
  });

  it("omits the reason string and user properties to fit the packet size (MQTT-3.2.2-19, 3.2.2-20)", () => {
    const connack = { ...ACCEPTED, receiveMax: 9, reasonString: "ok", userProperties: [["a", "b"] as const] };
    expect(encodeConnack(5, connack, 20)).toHaveLength(20);
    expect(encodeConnack(5, connack, 19)).toEqual(bytes("20 06 00 00 03 21 00 09"));
    expect(encodeConnack(5, connack, 8)).toHaveLength(8);
    expect(encodeConnack(5, connack, 7)).toBeNull();
  });
});

it("an unsupported version gets a CONNACK in a format that it can parse (MQTT-3.1.2-2)", () => {
  expect(unsupportedVersionConnack("older")).toEqual(bytes("20 02 00 01"));
  expect(unsupportedVersionConnack("unknown")).toEqual(bytes("20 03 00 84 00"));
});
