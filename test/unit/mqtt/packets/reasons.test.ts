/** Tests reason codes (MQTT 5.0, 2.4), and the mapping from our error codes to them. */
import { describe, expect, it } from "vitest";
import { ERROR_CODES, type ErrorCode } from "../../../../src/base/errors.ts";
import { ALLOWED_REASONS, Reason } from "../../../../src/protocols/mqtt/packets/reason-codes.ts";
import {
  type MqttRefusalCode,
  PacketRefused,
  preferredReasonOf,
  reasonFor,
  returnCodeOf,
} from "../../../../src/protocols/mqtt/packets/refusal.ts";

const ANSWERS = ["connack", "puback", "pubrec", "suback", "unsuback", "disconnect"] as const;
const isErrorCode = (code: string): code is ErrorCode => code in ERROR_CODES;
const errorCodes = Object.keys(ERROR_CODES).filter(isErrorCode);

it("reason codes are unique, and include every code that some packet allows", () => {
  const values = Object.values(Reason);
  expect(new Set(values).size).toBe(values.length);
  const named = new Set<number>(values);
  for (const allowed of Object.values(ALLOWED_REASONS)) {
    expect([...allowed].filter((reason) => !named.has(reason))).toEqual([]);
  }
});

it.each(ANSWERS)("%s maps every error to a failure code that this packet allows", (packet) => {
  for (const code of errorCodes) {
    const reason = reasonFor(packet, code);
    expect([code, ALLOWED_REASONS[packet].has(reason)]).toEqual([code, true]);
    expect(reason).toBeGreaterThanOrEqual(0x80);
  }
});

describe("the reason code for an error", () => {
  const rows: readonly (readonly [MqttRefusalCode, (typeof ANSWERS)[number], Reason])[] = [
    ["malformed_packet", "disconnect", Reason.MalformedPacket],
    ["malformed_packet", "connack", Reason.MalformedPacket],
    ["protocol_violation", "disconnect", Reason.ProtocolError],
    ["packet_too_large", "disconnect", Reason.PacketTooLarge],
    ["payload_too_large", "pubrec", Reason.QuotaExceeded],
    ["payload_too_large", "disconnect", Reason.PacketTooLarge],
    ["invalid_topic", "puback", Reason.TopicNameInvalid],
    ["invalid_filter", "suback", Reason.TopicFilterInvalid],
    ["not_authorized", "suback", Reason.NotAuthorized],
    ["taken_over", "disconnect", Reason.SessionTakenOver],
    ["kicked", "disconnect", Reason.AdministrativeAction],
    ["keep_alive_timeout", "disconnect", Reason.KeepAliveTimeout],
    ["shutting_down", "disconnect", Reason.ServerShuttingDown],
    ["shutting_down", "connack", Reason.ServerUnavailable],
    ["no_leader", "connack", Reason.ServerUnavailable],
    ["no_leader", "disconnect", Reason.ServerBusy],
    ["no_leader", "puback", Reason.ImplementationSpecificError],
    ["overloaded", "puback", Reason.QuotaExceeded],
    ["overloaded", "connack", Reason.ServerBusy],
    ["retained_full", "puback", Reason.QuotaExceeded],
    ["retention_full", "puback", Reason.QuotaExceeded],
    ["too_many_subscriptions", "suback", Reason.QuotaExceeded],
    ["payload_format_invalid", "pubrec", Reason.PayloadFormatInvalid],
    ["idempotency_conflict", "puback", Reason.ImplementationSpecificError],
  ];
  it.each(rows)("%s in %s is %i", (code, packet, reason) => {
    expect(reasonFor(packet, code)).toBe(reason);
  });
});

it("a packet rejection uses its error's default reason code unless the caller overrides that code", () => {
  expect(new PacketRefused("protocol_violation", "").reason).toBe(Reason.ProtocolError);
  expect(new PacketRefused("protocol_violation", "", Reason.MalformedPacket).reason).toBe(0x81);
  expect(new PacketRefused("protocol_violation", "", null).reason).toBeNull();
  expect(preferredReasonOf("connect_timeout")).toBe(Reason.MaximumConnectTime);
});

it.each([
  [Reason.Success, 0],
  [Reason.UnsupportedProtocolVersion, 1],
  [Reason.ClientIdentifierNotValid, 2],
  [Reason.ServerUnavailable, null],
  [Reason.ServerBusy, 3],
  [Reason.QuotaExceeded, 3],
  [Reason.BadUserNameOrPassword, 4],
  [Reason.NotAuthorized, 5],
  [Reason.MalformedPacket, null],
  [Reason.ProtocolError, null],
  [Reason.TopicNameInvalid, null],
])("reason code %s maps to the 3.1.1 CONNACK return code %s (3.2.2.3)", (reason, code) => {
  expect(returnCodeOf(reason)).toBe(code);
});
