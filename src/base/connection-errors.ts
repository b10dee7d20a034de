/** The errors of MQTT, TLS and the PROXY protocol, in the same form as those of requests in errors.ts. */
import type { ErrorRow } from "./errors.ts";

/**
 * The errors that occur only over MQTT. They have no default message: the code that raises an error supplies
 * it.
 */
export const MQTT_ERRORS = {
  payload_format_invalid: {
    reasons: ["PayloadFormatInvalid"],
    manual: "The payload is marked as UTF-8 but is not. Leave the payload format indicator out.",
  },
  properties_too_large: {
    reasons: ["QuotaExceeded"],
    manual: "The MQTT properties exceed [their limit](reference/limits.md). Send fewer properties.",
  },
  malformed_packet: {
    reasons: ["MalformedPacket"],
    manual:
      "The packet cannot be decoded, or a topic has a control character (clause 4.13). Check the client; a common cause is TLS on a plain port.",
  },
  protocol_violation: {
    reasons: ["ProtocolError"],
    manual:
      "The client sent a packet that is not allowed at this point, or that only servers may send (clause 4.13). Fix or update the client.",
  },
  topic_alias_invalid: {
    reasons: ["TopicAliasInvalid"],
    manual: "A topic alias is 0 or above Topic Alias Maximum (clause 3.3.2.3.4). Fix or update the client.",
  },
  keep_alive_timeout: {
    reasons: ["KeepAliveTimeout"],
    manual:
      "The client sent nothing for one and a half times its keep-alive (clause 3.1.2.10). Check the network, or raise the keep-alive. An MQTT 3.1.1 client cannot be notified of `--max-keep-alive`, so set its keep-alive no higher than that.",
  },
  taken_over: {
    reasons: ["SessionTakenOver"],
    manual:
      "A new connection has the same client id (clause 3.1.4). That is normal if the client has reconnected without a DISCONNECT. Otherwise, give every client its own id.",
  },
  unsupported_protocol_version: {
    reasons: ["UnsupportedProtocolVersion"],
    manual:
      "CONNECT asks for a version before MQTT 3.1 (CONNACK 1) or for a version after 5.0 (CONNACK 132; clause 3.1.2.2). Connect with MQTT 3.1, 3.1.1 or 5.0.",
  },
  identifier_rejected: {
    reasons: ["ClientIdentifierNotValid"],
    manual:
      "The client id is longer than 256 bytes, is unprintable, or is empty where that is not allowed: without a clean session, or in MQTT 3.1 (CONNACK 2; clause 3.1.3.1). Choose a valid client id.",
  },
  bad_authentication_method: {
    reasons: ["BadAuthenticationMethod"],
    manual:
      "CONNECT names an authentication method other than `token` (clause 4.12), or names `token` during a rolling upgrade. Connect without one.",
  },
  connect_timeout: {
    reasons: ["MaximumConnectTime", "UnspecifiedError"],
    manual:
      "No complete CONNECT arrived [in time](reference/limits.md) (clause 3.1.4), so the client usually gets no packet. Check which program connects.",
  },
  packet_too_large: {
    reasons: ["PacketTooLarge", "QuotaExceeded"],
    manual:
      "A packet other than PUBLISH exceeds [its size limit](reference/limits.md) (clause 4.13). Send less in one packet.",
  },
  login_expired: {
    reasons: ["MaximumConnectTime", "NotAuthorized"],
    manual:
      "The token, the client certificate or the access granted by the login service has expired. Reconnect with new credentials.",
  },
  kicked: {
    reasons: ["AdministrativeAction"],
    manual: "An operator called `DELETE /clients/{id}`. Ask the operator.",
  },
  ack_timeout: {
    reasons: ["AdministrativeAction"],
    manual:
      "A worker of a shared subscription acknowledged nothing for its group's timeout, while another was idle. Find out why it hangs, or raise the timeout with `jangada share set GROUP --timeout`.",
  },
  node_down: {
    reasons: ["ServerBusy"],
    manual:
      "The cluster lost contact with the node, and counted its clients as disconnected. Connect again, and check the network between the nodes.",
  },
} as const satisfies Record<string, ErrorRow>;

/** The TLS and PROXY protocol errors, which close a connection before it reaches the MQTT or HTTP server. */
export const TRANSPORT_ERRORS = {
  tls_expected: {
    text: "plain text on a TLS port: the client needs https://, wss:// or mqtts:// (mosquitto_pub: --cafile)",
  },
  tls_unexpected: {
    text: "TLS on a plain port: use --mqtts-port or --https-port, which open with --tls-cert",
  },
  tls_timeout: {
    text: "a TLS handshake was not finished in time: the client is silent, or its network is too slow",
    manual: "The handshake timeout is 5 s; time spent waiting for the node does not count.",
  },
  tls_abandoned: {
    text: "a client left during the TLS handshake: check that it trusts the CA and connects to a name in the certificate, or raise its connect timeout",
  },
  tls_certificate_rejected: {
    text: "a client rejected this node's certificate: give it the CA, and check names, chain and dates with `jangada doctor`",
  },
  tls_incompatible: {
    text: "a client shares no TLS version or cipher with this node: it needs TLS 1.2 or newer, and may need an RSA certificate (jangada certs init --rsa; certbot --key-type rsa)",
  },
  tls_failed: {
    text: "a TLS handshake failed: look at the client's TLS settings",
    manual: "OpenSSL's code is in the `cause` field of the log line.",
  },
  proxy_header_invalid: {
    text: "a PROXY header is malformed or incomplete: let the balancer send version 1 or 2",
    manual: "The header must be complete within 5 s.",
  },
  proxy_header_unexpected: {
    text: "a PROXY header was not expected: name the balancer in --proxy-protocol-from, and let it send one header",
  },
} as const satisfies Record<string, ErrorRow>;
