/**
 * The server's refusals: their stable codes, which label the `refused` metric and appear in the log, and the MQTT reason code for each. 3.1.1
 * can report a refusal only in CONNACK and SUBACK.
 */
import type { ErrorCode } from "../../../base/errors.js";
import { ALLOWED_REASONS, Reason, type ReasonedPacket } from "./reason-codes.js";

export type RefusalCode =
  | ErrorCode
  /** The bytes are not the packet they claim to be (MQTT 3.1.1, 4.8). */
  | "malformed_packet"
  /** A well-formed packet that may not come now, or at all, from a client (MQTT 3.1.1, 4.8). */
  | "protocol_violation"
  /** The remaining length is above the type's ceiling. */
  | "packet_too_large"
  /** The CONNECT asks for another protocol level (MQTT-3.1.2-2). */
  | "unsupported_protocol_version"
  /** The client id is empty without a clean session (MQTT-3.1.3-8), too long or unprintable. */
  | "identifier_rejected"
  /** No complete CONNECT in time (MQTT 3.1.1, 4.8). */
  | "connect_timeout"
  /** Silent for one and a half times its keep-alive (MQTT-3.1.2-24). */
  | "keep_alive_timeout"
  /** Another connection came with the same client id (MQTT-3.1.4-2). */
  | "taken_over"
  /** An operator disconnected the client. */
  | "kicked"
  /** The group declared this node dead and ended its connections. */
  | "node_down"
  /** The CONNECT names an authentication method that is not served (MQTT 5.0, 4.12). */
  | "bad_authentication_method"
  /** The client's login has expired. */
  | "login_expired"
  /** Properties of a message above our ceilings. */
  | "properties_too_large"
  /** A topic alias that is 0 or above Topic Alias Maximum (MQTT 5.0, 3.3.2.3.4). */
  | "topic_alias_invalid"
  /** A payload that is said to be UTF-8 and is not (MQTT 5.0, 3.3.2.3.2). */
  | "payload_format_invalid";

/** Why the server ends a connection. */
export interface Refusal {
  readonly code: RefusalCode;
  /** For the log and the reason string. */
  readonly detail: string;
  /** The reason code for the client; `null` to close without a packet. */
  readonly reason: Reason | null;
}

/** The request can be answered with neither success nor failure: the client has to reconnect and repeat it. */
export function isUnanswerable(code: RefusalCode): boolean {
  return code === "outcome_unknown" || code === "session_displaced" || code === "shutting_down";
}

/**
 * A retry may succeed, here or on another node. Such a publish gets no answer, because a failure code is final (MQTT-4.4.0-2) and the client
 * would discard the message.
 */
export function isTransient(code: RefusalCode): boolean {
  return code === "no_leader" || code === "not_ready" || code === "overloaded";
}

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

/** Reason codes for each refusal, best first. Errors that no MQTT client can cause are omitted. */
const MEANINGS: Partial<Record<RefusalCode, readonly Reason[]>> = {
  malformed_packet: [Reason.MalformedPacket],
  protocol_violation: [Reason.ProtocolError],
  packet_too_large: [Reason.PacketTooLarge, Reason.QuotaExceeded],
  payload_too_large: [Reason.PacketTooLarge, Reason.QuotaExceeded],
  unsupported_protocol_version: [Reason.UnsupportedProtocolVersion],
  identifier_rejected: [Reason.ClientIdentifierNotValid],
  bad_authentication_method: [Reason.BadAuthenticationMethod],
  not_authorized: [Reason.NotAuthorized],
  login_required: [Reason.NotAuthorized],
  login_failed: [Reason.BadUserNameOrPassword, Reason.NotAuthorized],
  login_expired: [Reason.MaximumConnectTime, Reason.NotAuthorized],
  quota_exceeded: [Reason.QuotaExceeded],
  rate_limited: [Reason.MessageRateTooHigh, Reason.ConnectionRateExceeded, Reason.QuotaExceeded],
  keep_alive_timeout: [Reason.KeepAliveTimeout],
  connect_timeout: [Reason.MaximumConnectTime, Reason.UnspecifiedError],
  taken_over: [Reason.SessionTakenOver],
  session_displaced: [Reason.SessionTakenOver],
  kicked: [Reason.AdministrativeAction],
  node_down: [Reason.ServerBusy],
  topic_alias_invalid: [Reason.TopicAliasInvalid],
  properties_too_large: [Reason.QuotaExceeded],
  payload_format_invalid: [Reason.PayloadFormatInvalid],
  invalid_topic: [Reason.TopicNameInvalid],
  topic_not_found: [Reason.TopicNameInvalid],
  invalid_filter: [Reason.TopicFilterInvalid],
  too_many_connections: [Reason.ServerBusy],
  too_many_sessions: [Reason.QuotaExceeded],
  too_many_topics: [Reason.QuotaExceeded],
  too_many_subscriptions: [Reason.QuotaExceeded],
  retained_full: [Reason.QuotaExceeded],
  retention_full: [Reason.QuotaExceeded],
  delayed_full: [Reason.QuotaExceeded],
  disk_full: [Reason.QuotaExceeded],
  memory_full: [Reason.QuotaExceeded],
  overloaded: [Reason.ServerBusy, Reason.QuotaExceeded],
  no_leader: [Reason.ServerUnavailable, Reason.ServerBusy],
  not_ready: [Reason.ServerUnavailable, Reason.ServerBusy],
  shutting_down: [Reason.ServerShuttingDown, Reason.ServerUnavailable],
  outcome_unknown: [Reason.UnspecifiedError],
  internal: [Reason.UnspecifiedError],
};

/** Every `Answer` may carry this code. */
const LAST_RESORT = Reason.ImplementationSpecificError;

/** The best reason for `code` that `packet` may carry. */
export function reasonFor(packet: Answer, code: RefusalCode): Reason {
  const allowed = ALLOWED_REASONS[packet];
  return MEANINGS[code]?.find((reason) => allowed.has(reason)) ?? LAST_RESORT;
}

/** The best reason for `code`, whatever the packet. */
export function meaningOf(code: RefusalCode): Reason {
  return MEANINGS[code]?.[0] ?? LAST_RESORT;
}

/** `reason` if `packet` may carry it, otherwise a substitute. */
export function allowedReason(packet: Answer, reason: Reason): Reason {
  const allowed = ALLOWED_REASONS[packet];
  if (allowed.has(reason)) return reason;
  // DISCONNECT has no "unavailable"; "busy" also tells the client to retry later.
  return reason === Reason.ServerUnavailable && allowed.has(Reason.ServerBusy)
    ? Reason.ServerBusy
    : LAST_RESORT;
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
