/**
 * Classifies the TLS and PROXY protocol failures that end a connection before it reaches its protocol server.
 */
import type { TRANSPORT_ERRORS } from "../../base/connection-errors.ts";
import { hasProxySignature } from "./proxy-header.ts";

export type TransportFailure = keyof typeof TRANSPORT_ERRORS;

/**
 * Returns whether the bytes start with the content type and major version of a TLS handshake record (RFC
 * 8446, 5.1).
 */
export function isTlsStart(bytes: Buffer): boolean {
  return bytes[0] === 0x16 && bytes[1] === 0x03;
}

/**
 * Returns the failure code if a connection starts with TLS or a PROXY header that this port does not expect,
 * or else `null`.
 */
export function misdirectionOf(bytes: Buffer): TransportFailure | null {
  if (isTlsStart(bytes)) return "tls_unexpected";
  return hasProxySignature(bytes) ? "proxy_header_unexpected" : null;
}

/** Classifies a failed TLS handshake by Node's error code. */
export function handshakeFailure(code: string): TransportFailure {
  if (/ECONNRESET|EPIPE/.test(code)) return "tls_abandoned";
  if (/ALERT_.*(UNKNOWN_CA|CERTIFICATE)/.test(code)) return "tls_certificate_rejected";
  return /UNSUPPORTED_PROTOCOL|VERSION|NO_SHARED|NO_SUITABLE/.test(code) ? "tls_incompatible" : "tls_failed";
}
