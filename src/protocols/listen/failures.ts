/** Tells why a connection ended before it reached its protocol server. */
import type { TRANSPORT_ERRORS } from "../../base/errors.js";
import { hasProxySignature } from "./proxy-header.js";

export type Failure = keyof typeof TRANSPORT_ERRORS;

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
