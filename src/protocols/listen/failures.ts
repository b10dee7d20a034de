/** Why a connection ended before it reached its edge. Each code is a label of `jangada_refused_total` and has a row in docs/errors.md. */
import { hasProxySignature } from "./proxy-header.js";

export const FAILURES = {
  tls_expected:
    "plain text on a TLS port: the client needs https://, wss:// or mqtts:// (mosquitto_pub: --cafile)",
  tls_unexpected: "TLS on a plain port: use --mqtts-port or --https-port, which open with --tls-cert",
  tls_timeout: "a TLS handshake was not finished in time: the client is silent, or its network is too slow",
  tls_abandoned:
    "a client left during the TLS handshake: check that it trusts the CA and connects to a name in the certificate, or raise its connect timeout",
  tls_certificate_rejected:
    "a client rejected this node's certificate: give it the CA, and check names, chain and dates with `jangada doctor`",
  tls_incompatible:
    "a client shares no TLS version or cipher with this node: it needs TLS 1.2 or newer, and may need an RSA certificate (jangada certs init --rsa; certbot --key-type rsa)",
  tls_failed: "a TLS handshake failed: look at the client's TLS settings",
  proxy_header_invalid: "a PROXY header is malformed or incomplete: let the balancer send version 1 or 2",
  proxy_header_unexpected:
    "a PROXY header was not expected: name the balancer in --proxy-protocol-from, and let it send one header",
} as const;

export type Failure = keyof typeof FAILURES;

/** The type and the major version of a handshake record (RFC 8446, 5.1). */
export function isTlsStart(bytes: Buffer): boolean {
  return bytes[0] === 0x16 && bytes[1] === 0x03;
}

/** Recognises first bytes that were meant for a port with other settings. */
export function misdirectionOf(bytes: Buffer): Failure | null {
  if (isTlsStart(bytes)) return "tls_unexpected";
  return hasProxySignature(bytes) ? "proxy_header_unexpected" : null;
}

/** By the code of Node's error. */
export function handshakeFailure(code: string): Failure {
  if (/ECONNRESET|EPIPE/.test(code)) return "tls_abandoned";
  if (/ALERT_.*(UNKNOWN_CA|CERTIFICATE)/.test(code)) return "tls_certificate_rejected";
  return /UNSUPPORTED_PROTOCOL|VERSION|NO_SHARED|NO_SUITABLE/.test(code) ? "tls_incompatible" : "tls_failed";
}
