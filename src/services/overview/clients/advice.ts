/** Pure functions that explain in plain language what happened to a client and how to fix it. */

import { escaped } from "../../../../common/format.ts";
import { DENY_RULE_APPLIES, NOT_A_WORKER } from "../../../base/access/refusal-cause.ts";
import { ERROR_CODES } from "../../../base/errors.ts";
import type { ClientAdvice, RecordedClientEvent } from "./shapes.ts";

/**
 * Maps the cause of a client event to an explanation, which follows the word "because", and a suggested fix.
 */
const CAUSES: Readonly<Record<string, readonly [string, string]>> = {
  wrong_password: [
    "its password is wrong",
    "Correct the password on the device, or set a new one with `jangada user passwd NAME`.",
  ],
  unknown_user: [
    "the user name that it sent does not exist",
    "Compare the name on the device with `jangada user ls`, or add the user with `jangada user add NAME`. The name is not shown here, because it could be a password in the wrong field.",
  ],
  refused_by_service: [
    "the login service has refused it",
    "Check the name and the password on the device, and the service's own log. The node's log says so if the service's response had expired, or named a user who has a password here.",
  ],
  no_login_service: [
    "the user name that it sent does not exist, and this node has no login service",
    "If the user is one of your login service, give `--login-url` to every node and edge. Otherwise add it with `jangada user add NAME`.",
  ],
  user_without_password: [
    "its user has no password",
    "Let the device log in with its token or certificate, or set a password with `jangada user passwd NAME`.",
  ],
  user_blocked: ["its user is blocked", "Let the user in again with `jangada user unblock NAME`."],
  login_required: [
    "it sent no credentials",
    "Give the device a user name and a password. `jangada user add NAME` makes them.",
  ],
  login_failed: [
    "its credentials are not accepted",
    "Check the password, token or certificate that it sends.",
  ],
  login_expired: [
    "its token, certificate or authentication has expired",
    "Let it connect again with a new one.",
  ],
  not_authorized: [
    "no grant allows it",
    "`jangada access why USER read|write TOPIC` explains the decision, and `jangada grant` adds the permission.",
  ],
  rate_limited: [
    "it exceeded a rate limit",
    "For messages, let it publish less, or raise the rate with `jangada user limit`. For logins, let it wait longer between attempts.",
  ],
  identifier_rejected: [
    "its client id is not valid",
    "Give it an id of 1 to 256 bytes without control characters.",
  ],
  unsupported_protocol_version: [
    "it speaks an unknown version of MQTT",
    "Set its library to MQTT 3.1, 3.1.1 or 5.0.",
  ],
  bad_authentication_method: [
    "it asks for an authentication method that is not available",
    "Set the method to `token`, or remove it and send a password.",
  ],
  malformed_packet: ["it sent a packet that is not valid MQTT", "Update or correct its MQTT library."],
  protocol_violation: ["it broke a rule of MQTT", "Update or correct its MQTT library."],
  packet_too_large: ["a packet was too large", "Send smaller packets, or raise `--max-payload-bytes`."],
  payload_too_large: ["the payload is too large", "Send less, or raise `--max-payload-bytes`."],
  invalid_payload: [
    "the payload does not match the schema of its topic",
    "Correct the client, or change the schema with `jangada schema set`. Messages whose publisher cannot be told are kept in `$dead/$schema`.",
  ],
  connect_timeout: ["its CONNECT packet did not arrive in time", "Check the network of the device."],
  left_early: [
    "it closed the connection before the node had responded",
    "Raise the connect timeout of the device.",
  ],
  keep_alive_timeout: [
    "it was silent for one and a half times its keep-alive",
    "Check its power and its network, and that its program does not block the MQTT loop. A device that sleeps needs a longer keep-alive.",
  ],
  // One takeover says nothing about a second device. shared-ids.ts finds those.
  taken_over: [
    "a new connection with its client id replaced this one, as in a reconnect without DISCONNECT",
    "",
  ],
  connection_lost: [
    "the connection broke",
    "Check its power and its network, and the idle timeout of a proxy in between.",
  ],
  disconnected: ["it ended the connection itself", ""],
  ended: ["its stream was complete", ""],
  ack_timeout: [
    "it held messages of a shared subscription, and acknowledged none within the group's timeout",
    "Find out why its program hangs. If its jobs take that long, run `jangada share set GROUP --timeout TIME`.",
  ],
  kicked: ["an operator disconnected it", ""],
  shutting_down: ["the node was stopping", "Let it connect again, to this node or to another."],
  node_down: [
    "its node had stopped, or had lost contact with the cluster",
    "Read the log of the node that the client was connected to.",
  ],
  tls_expected: [
    "it spoke plain text at a TLS port",
    "Switch TLS on in the client: mqtts://, wss:// or https://. mosquitto_pub needs `--cafile`.",
  ],
  tls_unexpected: [
    "it spoke TLS at a plain port",
    "Point it at the TLS port, which opens with `--tls-cert`, or switch TLS off in the client.",
  ],
  tls_timeout: [
    "it did not finish the TLS handshake in time",
    "Check its network, and that TLS is switched on.",
  ],
  tls_abandoned: [
    "it left during the TLS handshake",
    "Check that it trusts the CA, that its clock is right, and that it dials a name in the node's certificate.",
  ],
  tls_certificate_rejected: [
    "it does not trust the node's certificate",
    "Give it the certificate of the CA, and check names and dates with `jangada doctor`.",
  ],
  tls_incompatible: [
    "it shares no TLS version or cipher with the node",
    "It needs TLS 1.2 or newer. An old device may need an RSA certificate: `jangada certs init --rsa`.",
  ],
  tls_failed: ["the TLS handshake failed", "Check the TLS settings and the certificate of the client."],
  proxy_header_invalid: ["its PROXY header is not valid", "Let the load balancer send version 1 or 2."],
  proxy_header_unexpected: [
    "it sent a PROXY header that the node does not expect",
    "Name the load balancer in `--proxy-protocol-from`.",
  ],
};

/**
 * The error codes that are too general to tell an operator why a client was rejected or disconnected. For
 * these, the explanation also quotes the error's detail text.
 */
const TOLD_BY_DETAIL: ReadonlySet<string> = new Set([
  "invalid_payload",
  "login_failed",
  "malformed_packet",
  "protocol_violation",
]);

const OPENINGS: Readonly<Record<Exclude<RecordedClientEvent["kind"], "connected">, string>> = {
  disconnected: "It was disconnected",
  connect_refused: "It could not connect",
  publish_refused: "One of its messages was refused",
  subscribe_refused: "One of its subscriptions was refused",
  request_refused: "Its HTTP request was refused",
  will_refused: "Its will was dropped",
};

const DENY_RULE_REMEDY =
  "`jangada access why USER read|write TOPIC` names the rule, and `jangada deny rm` removes it.";

const SESSION_OR_PERMISSION =
  "`jangada access why USER read|write TOPIC` explains a permission, and `jangada sessions ls` shows whose session has the id.";

/** The meanings of the Reason Codes that a client may send in DISCONNECT (MQTT 5.0, 3.14.2.1). */
const CLIENT_REASONS: ReadonlyMap<number, string> = new Map([
  [0x00, "normal disconnection"],
  [0x04, "disconnect with will message"],
  [0x80, "unspecified error"],
  [0x81, "malformed packet"],
  [0x82, "protocol error"],
  [0x83, "implementation specific error"],
  [0x90, "topic name invalid"],
  [0x93, "receive maximum exceeded"],
  [0x94, "topic alias invalid"],
  [0x95, "packet too large"],
  [0x96, "message rate too high"],
  [0x97, "quota exceeded"],
  [0x98, "administrative action"],
  [0x99, "payload format invalid"],
]);
const FIRST_ERROR_CODE = 0x80;

/** Explains a disconnect that the client asked for, with the reason that it gave. */
function adviceOnOwnDisconnect({ reasonCode, reasonString = "" }: RecordedClientEvent): ClientAdvice {
  if (reasonCode === undefined) return { reason: "It ended the connection itself.", remedy: "" };
  const code = `0x${reasonCode.toString(16).padStart(2, "0")} (${CLIENT_REASONS.get(reasonCode) ?? "unknown"})`;
  // Backticks mark our own commands in these texts, so the client must not be able to write one.
  const words = escaped(JSON.stringify(reasonString)).replaceAll("`", "'");
  return {
    reason: `It ended the connection itself, with the reason code ${code}${reasonString === "" ? "" : ` and the reason ${words}`}.`,
    remedy: reasonCode < FIRST_ERROR_CODE ? "" : "The client reported this error, so read its own log.",
  };
}

function sentence(text: string): string {
  return text === "" ? "" : `${text.charAt(0).toUpperCase()}${text.slice(1).replace(/\.$/, "")}.`;
}

export function adviceOn(event: RecordedClientEvent): ClientAdvice {
  const { kind, code, cause, detail } = event;
  if (kind === "connected") return { reason: "It connected.", remedy: "" };
  if (cause === "disconnected") return adviceOnOwnDisconnect(event);
  const opening = OPENINGS[kind];
  if (detail === DENY_RULE_APPLIES)
    return { reason: `${opening} because a deny rule applies.`, remedy: DENY_RULE_REMEDY };
  if (detail === NOT_A_WORKER)
    return {
      reason: `${opening} because ${NOT_A_WORKER}.`,
      remedy:
        "`jangada share ls` lists the workers, and `jangada share set GROUP --worker USER` changes them.",
    };
  if (code === "not_authorized" && (kind === "connect_refused" || kind === "disconnected") && detail !== "")
    return { reason: `${opening}. ${sentence(detail)}`, remedy: SESSION_OR_PERMISSION };
  const known = CAUSES[cause === "session_displaced" ? "taken_over" : cause];
  if (known !== undefined) {
    const more = TOLD_BY_DETAIL.has(cause) ? sentence(detail) : "";
    return { reason: `${opening} because ${known[0]}. ${more}`.trim(), remedy: known[1] };
  }
  const general = (ERROR_CODES as Readonly<Record<string, string>>)[code] ?? "";
  return {
    reason: `${opening}. ${sentence(detail || general)}`.trim(),
    remedy: detail === "" || detail === general ? "" : sentence(general),
  };
}

export function isRefusalEvent(event: Pick<RecordedClientEvent, "kind"> | null | undefined): boolean {
  return event?.kind.endsWith("_refused") === true;
}

/**
 * Returns the event that best explains a client's state. For a connected client, that is the latest rejection
 * since `connectedAt`. Otherwise it is the reason why the client is not connected. `events` must be sorted
 * newest first.
 */
export function mostRelevantEvent<Event extends RecordedClientEvent>(
  events: readonly Event[],
  connectedAt: number | null,
): Event | null {
  const arrival = events.findIndex(({ kind }) => kind === "connected");
  const latest = arrival === -1 ? events : events.slice(0, arrival);
  const refusal = latest.find((event) => isRefusalEvent(event) && event.lastAt >= (connectedAt ?? 0)) ?? null;
  const [last = null] = latest;
  if (connectedAt !== null) return refusal;
  // Prefer the authentication failure: repeated wrong passwords are rate limited, but that is only a symptom.
  if (last?.kind === "connect_refused" && last.code === "rate_limited")
    return latest.find(({ code }) => code === "login_failed") ?? last;
  // If the client disconnected normally after a publish or subscription was rejected, show the rejection. A
  // script that publishes and exits at once never sees that error itself.
  return last?.code === "disconnected" && refusal?.kind !== "connect_refused" ? (refusal ?? last) : last;
}
