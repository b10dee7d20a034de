/** Which certificates of a CA file a chain may end at, in the form that `node:tls` takes as `ca`. */
import type { X509Certificate } from "node:crypto";

/** An extended key usage (RFC 5280, 4.2.1.12), which is 1.3.6.1.5.5.7.3 and this number. */
const PURPOSES = { serverAuth: 1, clientAuth: 2 } as const;
const ANY_PURPOSE = "2.5.29.37.0";

type Purpose = keyof typeof PURPOSES;

export function isRoot({ subject, issuer }: X509Certificate): boolean {
  return subject === issuer;
}

function hasIssued(issuer: X509Certificate, certificate: X509Certificate): boolean {
  return certificate.checkIssued(issuer) && certificate.verify(issuer.publicKey);
}

/** A cross-signed copy of a listed root is that root once more, and no intermediate. */
function intermediatesOf(listed: readonly X509Certificate[]): X509Certificate[] {
  const roots = listed.filter(isRoot);
  return listed.filter(
    (one) => one.ca && !isRoot(one) && !roots.some(({ publicKey }) => publicKey.equals(one.publicKey)),
  );
}

/** Leaves out the authorities above a listed intermediate: they would let in the clients of all their other intermediates. */
export function clientAuthorities(listed: readonly X509Certificate[]): X509Certificate[] {
  const intermediates = intermediatesOf(listed);
  return listed.filter((one) => !intermediates.some((below) => hasIssued(one, below)));
}

/** Roots that admit all their clients, although they may stand above an intermediate whose own issuer is not listed. */
export function rootsInDoubt(listed: readonly X509Certificate[]): X509Certificate[] {
  const hasGap = intermediatesOf(listed).some((one) => !listed.some((above) => hasIssued(above, one)));
  return hasGap ? clientAuthorities(listed).filter(isRoot) : [];
}

export const ROOT_IN_DOUBT =
  "admits the clients of all its intermediates; to admit only those of the listed ones, take it out of --tls-client-ca";

/** OpenSSL checks neither the dates nor the purpose of an intermediate that it is told to trust, so only a valid one is marked. */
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
      // Despite its name this is the extended key usage, and is missing where there is none.
      (one.keyUsage?.some((usage) => fitting.includes(usage)) ?? true) &&
      !authorities.some((above) => hasIssued(above, one)),
  );
  return authorities.map((one) => (ends.includes(one) ? markedAsTrusted(one, purpose) : String(one)));
}

/**
 * What `openssl x509 -addtrust PURPOSE` writes: the certificate, then SEQUENCE { SEQUENCE { purpose } }. Unmarked, a chain has to reach a
 * root. Node's `allowPartialTrustChain` is missing before 20.18.
 */
function markedAsTrusted({ raw }: X509Certificate, purpose: Purpose): string {
  const trust = Buffer.from(`300c300a06082b0601050507030${PURPOSES[purpose]}`, "hex");
  const lines = Buffer.concat([raw, trust])
    .toString("base64")
    .replace(/.{1,64}/g, "$&\n");
  return `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}-----END TRUSTED CERTIFICATE-----\n`;
}
