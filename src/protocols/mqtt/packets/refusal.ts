/**
 * Maps the error codes of base/errors.ts to MQTT reason codes. MQTT 3.1.1 can report an error only in CONNACK
 * and SUBACK.
 */
import { MQTT_ERRORS } from "../../../base/connection-errors.ts";
import { type ErrorCode, type ErrorRow, REQUEST_ERRORS } from "../../../base/errors.ts";
import { ALLOWED_REASONS, Reason, type ReasonedPacket } from "./reason-codes.ts";

export type MqttRefusalCode = ErrorCode | keyof typeof MQTT_ERRORS;

/**
 * The definition of each error code, including its MQTT reason codes. The type is partial because a code may
 * be unknown to this release. Such a code is reported as `LAST_RESORT`.
 */
export const REFUSALS: Partial<Record<MqttRefusalCode, ErrorRow<keyof typeof Reason>>> = {
  ...REQUEST_ERRORS,
  ...MQTT_ERRORS,
};

/** The error with which the server closes a connection. */
export interface MqttRefusal {
  readonly code: MqttRefusalCode;
  /** The explanation for the log and for the Reason String sent to the client. */
  readonly detail: string;
  /** The reason code for the client; `null` to close without a packet. */
  readonly reason: Reason | null;
}

export const isUnanswerable = (code: MqttRefusalCode): boolean => REFUSALS[code]?.resend === "unanswerable";
export const isTransient = (code: MqttRefusalCode): boolean => REFUSALS[code]?.resend === "transient";

/** The error thrown to reject a packet. It is counted and logged, and the connection is closed. */
export class PacketRefused extends Error {
  readonly code: MqttRefusalCode;
  /** The reason code of CONNACK or DISCONNECT; `null` to close without a packet. */
  readonly reason: Reason | null;

  constructor(code: MqttRefusalCode, detail: string, reason: Reason | null = preferredReasonOf(code)) {
    super(detail);
    this.name = "PacketRefused";
    this.code = code;
    this.reason = reason;
  }
}

/** The packets in which a server can report an error. */
type ResponsePacket = Extract<
  ReasonedPacket,
  "connack" | "puback" | "pubrec" | "suback" | "unsuback" | "disconnect"
>;

/** The fallback reason code, which is allowed in every packet that can report an error. */
const LAST_RESORT = "ImplementationSpecificError";

/** Returns the best MQTT reason code for the error `code` among those that `packet` may carry. */
export function reasonFor(packet: ResponsePacket, code: MqttRefusalCode): Reason {
  const allowed = ALLOWED_REASONS[packet];
  return Reason[REFUSALS[code]?.reasons?.find((name) => allowed.has(Reason[name])) ?? LAST_RESORT];
}

/** Returns the best MQTT reason code for the error `code`, regardless of the packet type. */
export function preferredReasonOf(code: MqttRefusalCode): Reason {
  return Reason[REFUSALS[code]?.reasons?.[0] ?? LAST_RESORT];
}

/** Returns `reason` if `packet` may carry that reason code, and otherwise a substitute that it may carry. */
export function allowedReason(packet: ResponsePacket, reason: Reason): Reason {
  const allowed = ALLOWED_REASONS[packet];
  if (allowed.has(reason)) return reason;
  // DISCONNECT cannot carry Server Unavailable, so use Server Busy, which also tells the client to retry
  // later.
  return reason === Reason.ServerUnavailable && allowed.has(Reason.ServerBusy)
    ? Reason.ServerBusy
    : Reason[LAST_RESORT];
}

/** CONNACK return codes of MQTT 3.1.1 (3.2.2.3). */
export const ReturnCode = {
  Accepted: 0,
  UnacceptableProtocolVersion: 1,
  IdentifierRejected: 2,
  ServerUnavailable: 3,
  BadUserNameOrPassword: 4,
  NotAuthorized: 5,
} as const;
export type ReturnCode = (typeof ReturnCode)[keyof typeof ReturnCode];

const RETURN_CODES: Partial<Record<Reason, ReturnCode>> = {
  [Reason.Success]: ReturnCode.Accepted,
  [Reason.UnsupportedProtocolVersion]: ReturnCode.UnacceptableProtocolVersion,
  [Reason.ClientIdentifierNotValid]: ReturnCode.IdentifierRejected,
  [Reason.BadUserNameOrPassword]: ReturnCode.BadUserNameOrPassword,
  [Reason.NotAuthorized]: ReturnCode.NotAuthorized,
  [Reason.Banned]: ReturnCode.NotAuthorized,
  [Reason.ServerBusy]: ReturnCode.ServerUnavailable,
  [Reason.QuotaExceeded]: ReturnCode.ServerUnavailable,
  [Reason.UnspecifiedError]: ReturnCode.ServerUnavailable,
  [Reason.ServerMoved]: ReturnCode.ServerUnavailable,
  [Reason.ConnectionRateExceeded]: ReturnCode.ServerUnavailable,
};

/**
 * Converts an MQTT 5 reason code to an MQTT 3.1.1 CONNACK return code. Returns `null` if the connection
 * should close without a CONNACK (MQTT-3.1.4-1), for example during a leader election. Clients retry after a
 * closed connection, but give up after an error code.
 */
export function returnCodeOf(reason: Reason): ReturnCode | null {
  return RETURN_CODES[reason] ?? null;
}
