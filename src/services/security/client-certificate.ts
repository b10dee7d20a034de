/**
 * Client certificate (mTLS) authentication. The certificate's common name (CN) becomes the user, and each
 * organization (O) becomes a group.
 */
import { X509Certificate } from "node:crypto";
import type { Duplex } from "node:stream";
import type { TLSSocket } from "node:tls";
import { isUserName } from "../../base/access/check.ts";
import { ANONYMOUS_IDENTITY, type CertificateId, type Identity } from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { JangadaError } from "../../base/errors.ts";
import { readCertificateId } from "./certificate-ids.ts";
import type { ClientChains } from "./client-chains.ts";
import type { ClientCertificate } from "./credentials.ts";
import { DerError } from "./der.ts";
import { conferredGroups } from "./token-claims.ts";

const EXPIRED = "or its issuer has expired; issue a new one";
const NOT_DER = "NOT_DER";
const CAUSES: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: EXPIRED,
  CERT_NOT_YET_VALID: "is not valid yet; check the clocks of the node and of the authority",
  // This OpenSSL error sounds like a missing CA, but here the client's intermediate CA is configured. The
  // node has not marked it as trusted, because its dates or purpose are wrong. OpenSSL then looks for the CA
  // above it, and finds none.
  UNABLE_TO_GET_ISSUER_CERT:
    "has an issuer in --tls-client-ca that has expired, is not valid yet or is not meant for clients; renew that issuer",
  INVALID_PURPOSE: "is not meant for clients; issue one with the extended key usage clientAuth",
  [NOT_DER]: "or one of its intermediates is not encoded in DER; issue it again",
};

const shown = new WeakMap<object, ClientCertificate>();

/**
 * Records the socket's client certificate. Call this when the TLS handshake completes. A resumed session has
 * the certificate and verification result of its original handshake.
 */
export function noteCertificate(socket: TLSSocket, chains: ClientChains, nowMs: number): void {
  const { raw, subject, valid_to: validTo } = socket.getPeerCertificate();
  // Check that a certificate is present: `authorized` is also true for a resumed TLS 1.3 session without one.
  if (raw === undefined) return;
  const chain = socket.authorized ? chainOf(socket, raw, chains, nowMs) : null;
  shown.set(socket, {
    kind: "certificate",
    failure: chain !== null ? null : socket.authorized ? NOT_DER : String(socket.authorizationError),
    chain: chain ?? {},
    commonNames: [subject?.CN ?? []].flat(),
    organizations: [subject?.O ?? []].flat(),
    expiresAtMs: Date.parse(validTo),
  });
}

/**
 * Returns the ids of a verified certificate and its intermediate CAs. Returns `null` if one of them is in BER, which
 * OpenSSL accepts. Such a certificate could not be revoked.
 */
function chainOf(
  socket: TLSSocket,
  raw: Buffer,
  chains: ClientChains,
  nowMs: number,
): ClientCertificate["chain"] | null {
  const above = chains.above(new X509Certificate(raw), () => sentWith(socket), nowMs);
  try {
    const certificates = [raw, ...(above ?? []).map((authority) => authority.raw)].map(idOf);
    return above === null ? { certificates, hasPartialChain: true } : { certificates };
  } catch (error) {
    if (error instanceof DerError) return null;
    throw error;
  }
}

function idOf(der: Buffer): CertificateId {
  const { issuer, serial } = readCertificateId(der);
  return { issuer, serial };
}

/** Returns the certificates that the client has sent above its own. Node links a root to itself. */
function sentWith(socket: TLSSocket): X509Certificate[] {
  const links = new Set([socket.getPeerCertificate(true)]);
  for (const { issuerCertificate } of links) if (issuerCertificate) links.add(issuerCertificate);
  return [...links].slice(1).map(({ raw }) => new X509Certificate(raw));
}

/** Gives the stand-in socket of an HTTP/2 stream the certificate of its connection. */
export function shareCertificate(connection: Duplex, standIn: object): void {
  const certificate = shown.get(connection);
  if (certificate !== undefined) shown.set(standIn, certificate);
}

export function certificateOf(socket: Duplex): ClientCertificate | null {
  return shown.get(socket) ?? null;
}

/** Returns the identity for a client certificate, or throws `login_failed` if it is not acceptable. */
export function certificateIdentity(
  certificate: ClientCertificate,
  rules: AccessRules,
  nowMs: number,
): Identity {
  const { failure, commonNames, organizations, expiresAtMs, chain } = certificate;
  if (failure !== null) {
    const remedy =
      "use one from an authority in --tls-client-ca, and send its intermediates with it; where that file lists an intermediate, its root alone is not enough";
    refuse(CAUSES[failure] ?? `is not trusted (${failure}); ${remedy}`);
  }
  if (!(expiresAtMs > nowMs)) refuse(EXPIRED);
  // Require exactly one common name. Directory services list containers first (CN=Users, CN=alice), and
  // guessing could give two clients the same user name.
  const [user = ""] = commonNames;
  if (commonNames.length > 1 || !isUserName(user))
    refuse("names no user; issue one with a single common name (CN) that does not begin with @");
  if (rules.user(user)?.password)
    refuse(`names ${JSON.stringify(user)}, a user with a password; send the password, or use another name`);
  const groups = conferredGroups(organizations);
  return {
    ...ANONYMOUS_IDENTITY,
    by: "certificate",
    user,
    groups,
    revision: rules.revision,
    expiresAtMs,
    ...chain,
  };
}

function refuse(cause: string): never {
  throw new JangadaError("login_failed", `the client certificate ${cause}`);
}
