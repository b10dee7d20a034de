/**
 * Makes X.509 certificates (RFC 5280) with P-256 or RSA keys. Only `jangada certs` loads this file and its
 * library.
 */
import "reflect-metadata";
import { createPublicKey, type KeyObject, randomBytes, webcrypto } from "node:crypto";
import { isIP } from "node:net";
import * as x509 from "@peculiar/x509";

const ECDSA = { name: "ECDSA", namedCurve: "P-256", hash: "SHA-256" };
const RSA = { name: "RSASSA-PKCS1-v1_5", hash: "SHA-256" };
const DAY_MS = 86_400_000;
const CA_DAYS = 20 * 365;
/** The maximum length of a certificate's common name (RFC 5280, A.1). */
const COMMON_NAME_LENGTH_MAX = 64;

export interface Authority {
  readonly pem: string;
  readonly key: KeyObject;
}

export type Holder =
  { readonly names: readonly string[] } | { readonly user: string; readonly groups: readonly string[] };

/** Returns a self-signed certificate for a new CA, in PEM format. */
export function issueAuthority(key: KeyObject): Promise<string> {
  // Add a random suffix, because browsers confuse two CAs with the same name.
  const name = nameOf(`Jangada CA ${randomBytes(4).toString("hex")}`);
  return signed(key, key, {
    subject: name,
    issuer: name,
    notAfter: new Date(Date.now() + CA_DAYS * DAY_MS),
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
    ],
  });
}

/**
 * Issues a certificate in PEM format, valid for either server or client authentication. It expires no later
 * than its CA.
 */
export function issue(authority: Authority, holder: Holder, key: KeyObject, days: number): Promise<string> {
  const ca = new x509.X509Certificate(authority.pem);
  const keyId = ca.getExtension(x509.SubjectKeyIdentifierExtension)?.keyId;
  const isServer = "names" in holder;
  // Allow key encipherment for an RSA server key: in cipher suites without ECDHE, the client encrypts a
  // secret with that key.
  const encipherment = isServer && key.asymmetricKeyType === "rsa" ? x509.KeyUsageFlags.keyEncipherment : 0;
  return signed(key, authority.key, {
    subject: isServer
      ? nameOf(holder.names.find((name) => name.length <= COMMON_NAME_LENGTH_MAX) ?? "Jangada server")
      : nameOf(holder.user, holder.groups),
    issuer: ca.subjectName,
    notAfter: new Date(Math.min(Date.now() + days * DAY_MS, ca.notAfter.getTime())),
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature | encipherment, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage[isServer ? "serverAuth" : "clientAuth"]]),
      ...(keyId === undefined ? [] : [new x509.AuthorityKeyIdentifierExtension(keyId)]),
      ...(isServer ? [alternativeNames(holder.names)] : []),
    ],
  });
}

function alternativeNames(names: readonly string[]): x509.Extension {
  return new x509.SubjectAlternativeNameExtension(
    names.map((value) => ({ type: isIP(value) ? "ip" : "dns", value })),
  );
}

/**
 * Builds a distinguished name with the groups as O attributes. Values are passed as `utf8String`, because the
 * library would otherwise parse quotes, backslashes and a leading `#` as syntax.
 */
function nameOf(commonName: string, groups: readonly string[] = []): x509.Name {
  return new x509.Name([
    ...groups.map((utf8String) => ({ O: [{ utf8String }] })),
    { CN: [{ utf8String: commonName }] },
  ]);
}

interface Fields {
  readonly subject: x509.Name;
  readonly issuer: x509.Name;
  readonly notAfter: Date;
  readonly extensions: readonly x509.Extension[];
}

async function signed(key: KeyObject, signer: KeyObject, fields: Fields): Promise<string> {
  const publicKey = new x509.PublicKey(
    createPublicKey(key).export({ type: "spki", format: "pem" }).toString(),
  );
  const pkcs8 = signer.export({ type: "pkcs8", format: "der" });
  const algorithm = signer.asymmetricKeyType === "rsa" ? RSA : ECDSA;
  const certificate = await x509.X509CertificateGenerator.create({
    ...fields,
    // The `01` prefix makes the serial number positive and avoids a leading zero byte (RFC 5280, 4.1.2.2).
    serialNumber: `01${randomBytes(15).toString("hex")}`,
    // Backdate the certificate by a day, for devices whose clock is behind or set to local time.
    notBefore: new Date(Date.now() - DAY_MS),
    publicKey,
    signingKey: await webcrypto.subtle.importKey("pkcs8", pkcs8, algorithm, false, ["sign"]),
    signingAlgorithm: algorithm,
    extensions: [...fields.extensions, await x509.SubjectKeyIdentifierExtension.create(publicKey)],
  });
  return `${certificate.toString("pem")}\n`;
}
