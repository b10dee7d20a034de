/**
 * Selects the trust anchors among the certificates of a CA file, and formats them for the `ca` option of
 * `node:tls`.
 */
import type { X509Certificate } from "node:crypto";

/** The last component of each extended key usage OID under 1.3.6.1.5.5.7.3 (RFC 5280, 4.2.1.12). */
const PURPOSES = { serverAuth: 1, clientAuth: 2 } as const;
const ANY_PURPOSE = "2.5.29.37.0";

type Purpose = keyof typeof PURPOSES;

export function isRoot({ subject, issuer }: X509Certificate): boolean {
  return subject === issuer;
}

export function hasIssued(issuer: X509Certificate, certificate: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

/** Returns the intermediate CAs in `listed`. A cross-signed copy of a listed root counts as that root. */
function intermediatesOf(listed: readonly X509Certificate[]): X509Certificate[] {
  const roots = listed.filter(isRoot);
  return listed.filter(
    (one) => one.ca && !isRoot(one) && !roots.some(({ publicKey }) => publicKey.equals(one.publicKey)),
  );
}

/**
 * Returns the CAs to trust for client certificates. Issuers of a listed intermediate are excluded, because
 * trusting them would also accept the clients of all their other intermediates.
 */
export function clientAuthorities(listed: readonly X509Certificate[]): X509Certificate[] {
  const intermediates = intermediatesOf(listed);
  return listed.filter((one) => !intermediates.some((below) => hasIssued(one, below)));
}

/**
 * Returns the root CAs in `listed` that may admit more clients than the operator intends.
 *
 * If a root and one of its intermediates are both listed, normally only the intermediate is trusted. But
 * suppose that the chain is root, A, B, and A is not listed. Nothing then shows that B belongs to the root,
 * so the root stays trusted and admits the clients of all its intermediates.
 */
export function rootsInDoubt(listed: readonly X509Certificate[]): X509Certificate[] {
  const hasGap = intermediatesOf(listed).some((one) => !listed.some((above) => hasIssued(above, one)));
  return hasGap ? clientAuthorities(listed).filter(isRoot) : [];
}

export const ROOT_IN_DOUBT =
  "admits the clients of all its intermediates; to admit only those of the listed ones, take it out of --tls-client-ca";

/**
 * Returns the CAs as PEM, with the top-level intermediates marked as trust anchors. Only valid intermediates
 * are marked, because OpenSSL checks neither the dates nor the purpose of an explicitly trusted intermediate.
 */
export function trustedPems(
  authorities: readonly X509Certificate[],
  purpose: Purpose,
  nowMs: number,
): string[] {
  const fitting = [`1.3.6.1.5.5.7.3.${PURPOSES[purpose]}`, ANY_PURPOSE];
  const ends = intermediatesOf(authorities).filter(
    (one) =>
      Date.parse(one.validFrom) <= nowMs &&
      nowMs < Date.parse(one.validTo) &&
      // Require that the CA may be used for this purpose, unless its certificate lists no purposes at all.
      // Despite its name, Node's `keyUsage` is the X.509 extended key usage.
      (one.keyUsage?.some((usage) => fitting.includes(usage)) ?? true) &&
      !authorities.some((above) => hasIssued(above, one)),
  );
  return authorities.map((one) => (ends.includes(one) ? markedAsTrusted(one, purpose) : String(one)));
}

/**
 * Returns an intermediate CA's certificate as PEM, marked so that OpenSSL trusts it without its root. Node's
 * `allowPartialTrustChain` option serves the same purpose, but a TLS server ignores it.
 *
 * The format is that of `openssl x509 -addtrust PURPOSE`: the certificate, followed by the ASN.1 value
 * SEQUENCE { SEQUENCE { purpose } }.
 */
function markedAsTrusted({ raw }: X509Certificate, purpose: Purpose): string {
  const trust = Buffer.from(`300c300a06082b0601050507030${PURPOSES[purpose]}`, "hex");
  const lines = Buffer.concat([raw, trust])
    .toString("base64")
    .replace(/.{1,64}/g, "$&\n");
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`;
}
