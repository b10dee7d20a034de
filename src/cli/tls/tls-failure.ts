/** Explains the cause and remedy of a failed TLS handshake, based on Node's error code. */
import type { PeerCertificate } from "node:tls";
import { oneLine } from "../base/output.ts";

const UNKNOWN_AUTHORITY = /SELF_SIGNED|^UNABLE_TO_/;

/**
 * Patterns for TLS error codes, each with its explanation. The first match wins. An `ALERT` code means that
 * the server rejected this client.
 */
const CAUSES: readonly (readonly [RegExp, string])[] = [
  [/CERTIFICATE_REQUIRED/, "the server requires a client certificate; give --cert FILE"],
  [
    /ALERT_.*(CERTIFICATE|UNKNOWN_CA)/,
    "the server refuses the certificate of --cert; check its CA and its dates",
  ],
  [
    /CERT_HAS_EXPIRED/,
    "the server's certificate or its CA has expired; renew it, or correct this machine's clock",
  ],
  [/CERT_NOT_YET_VALID/, "the server's certificate is not valid yet; check this machine's clock"],
  [
    /INVALID_PURPOSE/,
    "the certificate is not made for a server; give the node one with the usage serverAuth",
  ],
  [
    UNKNOWN_AUTHORITY,
    "the server's CA is not trusted here; name it with --ca FILE or JANGADA_CA, or add the missing intermediate certificate to the server's file",
  ],
  [
    /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG/,
    "the port does not speak TLS; a node has https on 8443 and mqtts on 8883 by default",
  ],
  [
    /^ERR_(SSL|TLS)_/,
    "the server ended the handshake; check that it has TLS 1.2 or newer, and whether it needs --cert",
  ],
  [
    /CERT|^INVALID_CA$|^PATH_LENGTH_/,
    "the server's chain is not valid; check --ca and the server's certificate file",
  ],
];

export function isUnknownAuthority(code: string | null): boolean {
  return UNKNOWN_AUTHORITY.test(code ?? "");
}

/** Returns the cause and remedy of a TLS error, or `undefined` if the error is not about TLS. */
export function tlsCause(error: {
  readonly code?: unknown;
  readonly cert?: PeerCertificate;
  readonly message?: string;
}): string | undefined {
  // If TLS fails during a write, Node reports only the generic code `EPROTO`, and puts OpenSSL's reason in
  // the message. Turn that message into an `ERR_SSL_...` code, so that it can be looked up like any other.
  const code =
    error.code === "EPROTO"
      ? `ERR_SSL_${error.message?.toUpperCase().replaceAll(" ", "_")}`
      : String(error.code);
  if (code !== "ERR_TLS_CERT_ALTNAME_INVALID") return CAUSES.find(([pattern]) => pattern.test(code))?.[1];
  const names = error.cert?.subjectaltname?.replace(/DNS:|IP Address:/g, "") ?? "other names";
  return `the server's certificate is for ${oneLine(names)}; connect by one of these, or add the name (jangada certs renew --names)`;
}
