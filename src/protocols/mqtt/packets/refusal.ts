/** How MQTT reports the errors of base/errors.ts. 3.1.1 can report a refusal only in CONNACK and SUBACK. */
import { type ErrorCode, type ErrorRow, MQTT_ERRORS, REQUEST_ERRORS } from "../../../base/errors.js";
import { ALLOWED_REASONS, Reason, type ReasonedPacket } from "./reason-codes.js";

export type RefusalCode = ErrorCode | keyof typeof MQTT_ERRORS;

/** Partial, so that a code that this release does not know is refused with `LAST_RESORT`. */
export const REFUSALS: Partial<Record<RefusalCode, ErrorRow<keyof typeof Reason>>> = {
  ...REQUEST_ERRORS,
  ...MQTT_ERRORS,
};

/** Why the server ends a connection. */
export interface Refusal {
  readonly code: RefusalCode;
  /** For the log and the reason string. */
  readonly detail: string;
  /** The reason code for the client; `null` to close without a packet. */
  readonly reason: Reason | null;
}

export const isUnanswerable = (code: RefusalCode): boolean => REFUSALS[code]?.resend === "unanswerable";
export const isTransient = (code: RefusalCode): boolean => REFUSALS[code]?.resend === "transient";
export const isRecoverable = (code: RefusalCode): boolean => REFUSALS[code]?.resend === "recoverable";

/** Thrown while a packet is handled: the connection is counted, logged and closed. */
export class PacketRefused extends Error {
  readonly code: RefusalCode;
  /** The reason code of CONNACK or DISCONNECT; `null` to close without a packet. */
  readonly reason: Reason | null;

  constructor(code: RefusalCode, detail: string, reason: Reason | null = meaningOf(code)) {
    super(detail);
    this.name = "PacketRefused";
    this.code = code;
    this.reason = reason;
  }
}

/** The packets in which a server can report an error. */
type Answer = Extract<ReasonedPacket, "connack" | "puback" | "pubrec" | "suback" | "unsuback" | "disconnect">;

/** Every `Answer` may carry this code. */
const LAST_RESORT = "ImplementationSpecificError";

/** The best reason for `code` that `packet` may carry. */
export function reasonFor(packet: Answer, code: RefusalCode): Reason {
  const allowed = ALLOWED_REASONS[packet];
  return Reason[REFUSALS[code]?.reasons?.find((name) => allowed.has(Reason[name])) ?? LAST_RESORT];
}

/** The best reason for `code`, whatever the packet. */
export function meaningOf(code: RefusalCode): Reason {
  return Reason[REFUSALS[code]?.reasons?.[0] ?? LAST_RESORT];
}

/** `reason` if `packet` may carry it, otherwise a substitute. */
export function allowedReason(packet: Answer, reason: Reason): Reason {
  const allowed = ALLOWED_REASONS[packet];
  if (allowed.has(reason)) return reason;
  // DISCONNECT has no "unavailable"; "busy" also tells the client to retry later.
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
 * `null` means closing without a CONNACK (MQTT-3.1.4-1). Clients treat a return code as final but reconnect after a lost connection, so a
 * group that briefly has no leader sends none.
 */
export function returnCodeOf(reason: Reason): ReturnCode | null {
  return RETURN_CODES[reason] ?? null;
}
