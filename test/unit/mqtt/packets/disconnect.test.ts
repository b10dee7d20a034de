/** Tests encoding and decoding DISCONNECT (MQTT 5.0, 3.14). */
import { describe, expect, it } from "vitest";
import { decodeDisconnect, encodeDisconnect } from "../../../../src/protocols/mqtt/packets/disconnect.ts";
import { Reason } from "../../../../src/protocols/mqtt/packets/reason-codes.ts";
import { bytes } from "../../../integration/mqtt/support/raw-client.ts";
import { outcome } from "./outcome.ts";

describe("DISCONNECT", () => {
  it.each([
    ["an empty body, as reason 0x00 (3.14.2.1)", "", { reason: 0 }],
    ["a reason alone (3.14.2.2.1)", "04", { reason: 4 }],
    ["a session expiry (3.14.2.2.2)", "00 05 11 00 00 00 07", { reason: 0, expirySeconds: 7 }],
    ["a reason string (3.14.2.2.3)", "81 06 1f 00 03 'why'", { reason: 0x81, reasonString: "why" }],
    ["user properties (3.14.2.2.4)", "00 07 26 00 01 'a' 00 01 'b'", { reason: 0 }],
  ])("is decoded with %s", (_what, script, wanted) => {
    const packet = { expirySeconds: null, reasonString: "", ...wanted };
    expect(outcome(script, (...range) => decodeDisconnect(5, ...range))).toEqual(packet);
  });

  it.each([
    ["a server-only reason code (MQTT-3.14.2-1)", "8b", "protocol_violation", null],
    ["an unknown reason code (MQTT-3.14.2-1)", "01", "protocol_violation", null],
    ["a property of PUBLISH (2.2.2.2)", "00 03 23 00 01", "malformed_packet", 0x81],
    ["a duplicate property (3.14.2.2.2)", "00 0a 11 00 00 00 07 11 00 00 00 07", "protocol_violation", 0x82],
    ["trailing bytes", "00 00 00", "malformed_packet", 0x81],
  ])("is rejected with %s", (_what, script, code, reason) => {
    expect(outcome(script, (...range) => decodeDisconnect(5, ...range))).toEqual({ code, reason });
  });

  it("has no body in 3.1.1", () => {
    expect(outcome("", (...range) => decodeDisconnect(4, ...range))).toMatchObject({ reason: 0 });
    expect(outcome("00", (...range) => decodeDisconnect(4, ...range))).toMatchObject({ reason: 0x81 });
  });

  it.each([
    ["a reason", encodeDisconnect(Reason.SessionTakenOver), "e0 01 8e"],
    [
      "an allowed reason code in place of a disallowed one (MQTT-3.14.2-1)",
      encodeDisconnect(Reason.ServerUnavailable),
      "e0 01 89",
    ],
    [
      "the generic reason code if no specific one is allowed",
      encodeDisconnect(Reason.ClientIdentifierNotValid),
      "e0 01 83",
    ],
    [
      "a reason string",
      encodeDisconnect(Reason.QuotaExceeded, { reasonString: "why" }),
      "e0 08 97 06 1f 00 03 'why'",
    ],
    [
      "a server reference",
      encodeDisconnect(Reason.UseAnotherServer, { serverReference: "h:1" }),
      "e0 08 9c 06 1c 00 03 'h:1'",
    ],
    [
      "no reason string if that would exceed the Maximum Packet Size (MQTT-3.14.2-3)",
      encodeDisconnect(Reason.QuotaExceeded, { reasonString: "why" }, 9),
      "e0 01 97",
    ],
  ])("is encoded with %s", (_what, packet, wanted) => {
    expect(packet).toEqual(bytes(wanted));
  });

  it("is not sent if it exceeds the client's Maximum Packet Size (MQTT-3.1.2-24)", () => {
    expect(encodeDisconnect(Reason.QuotaExceeded, {}, 2)).toBeNull();
  });
});
