/** Sends certificate revocations to a node, in requests of a size that it accepts. */
import type * as Wire from "../../../clients/js/src/wire.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import { call } from "../remote/api.ts";

export const REVOKED_CERTIFICATES = "access/revoked-certificates";

export type NamedCertificate = Wire.CertificatesToRevoke["certificates"][number];

/** Marks a parsed serial number as hexadecimal, because a node refuses a long one that has no letters as decimal. */
export function asHex(serial: string): string {
  return `0x${serial}`;
}

/**
 * Revokes certificates in the whole cluster, and returns the totals. Serial numbers are as in `CertificateId`. With
 * `user`, the certificates of that user's sessions are revoked too. Repeating the call is safe. The node's warnings
 * are printed. Throws `JangadaError`.
 */
export async function sendRevocations(
  base: URL,
  certificates: readonly NamedCertificate[],
  user?: string,
): Promise<Wire.RevokedCertificateCounts> {
  const totals = { added: 0, sessions: 0 };
  const size = authenticationLimits.certificatesPerRequestMax;
  for (let at = 0; at < certificates.length; at += size) {
    const part = certificates.slice(at, at + size).map((it) => ({ ...it, serial: asHex(it.serial) }));
    const { added, sessions } = await call<Wire.RevokedCertificateCounts>(
      base,
      `POST ${REVOKED_CERTIFICATES}`,
      { added: "number", sessions: "number" },
      { body: { certificates: part, user } },
    );
    totals.added += added;
    totals.sessions += sessions;
  }
  return totals;
}
