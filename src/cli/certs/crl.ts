/** Reads certificate revocation lists (CRL, RFC 5280, 5.1) from a file, as PEM or DER. */
import { X509Certificate } from "node:crypto";
import type { CertificateId } from "../../base/access/model.ts";
import { ConfigError } from "../../base/errors.ts";
import { decodeLeniently } from "../../config/encoding.ts";
import { readUpTo } from "../../config/paths.ts";
import { nameOf, serialOf } from "../../services/security/certificate-ids.ts";
import { DerError, type DerValue, fieldsOf, oidOf, TAGS, valuesIn } from "../../services/security/der.ts";

/** A CRL of this size has more entries than a cluster can store. */
const FILE_BYTES_MAX = 64 * 1024 * 1024;
const BEGIN = "-----BEGIN X509 CRL-----";
const END = "-----END X509 CRL-----";
const REASON_CODE = "2.5.29.21";
const CERTIFICATE_ISSUER = "2.5.29.29";
/** The encoded reason removeFromCRL, with which a delta CRL says that a certificate is no longer on hold. */
const REMOVED = Buffer.from([0x0a, 1, 8]);

export interface RevocationList {
  /** The name of the CA that the list belongs to. */
  readonly issuer: string;
  readonly certificates: readonly CertificateId[];
}

/**
 * Returns the CRLs in a file. Their signatures and dates are not checked, because an administrator may revoke any
 * certificate anyway. Throws `ConfigError`, whose message begins with `place`.
 */
export function readCrlFile(path: string, place = JSON.stringify(path)): RevocationList[] {
  const refuse = (reason: string): never => {
    throw new ConfigError(`${place}: ${reason}`);
  };
  const bytes = contentsOf(path, refuse);
  const blocks = decodeLeniently(bytes).split(BEGIN).slice(1);
  if (blocks.some((block) => !block.includes(END)))
    refuse("a CRL is cut off before its END line; copy the whole file again");
  if (blocks.length === 0 && isCertificate(bytes))
    refuse("this is a certificate, not a CRL; revoke it with jangada certs revoke --file");
  if (blocks.length === 0 && bytes[0] !== TAGS.sequence)
    refuse(`the file has no CRL; give one as PEM (${BEGIN}) or DER`);
  const encoded = blocks.map((block) => Buffer.from(block.slice(0, block.indexOf(END)), "base64"));
  try {
    const values = blocks.length === 0 ? valuesIn(bytes) : encoded.map((der) => valuesIn(der)[0]);
    return values.map((value) => listOf(value, refuse));
  } catch (error) {
    if (!(error instanceof DerError)) throw error;
    return refuse(`the file is damaged, or is not a CRL (${error.message}); copy it again`);
  }
}

function contentsOf(path: string, refuse: (reason: string) => never): Buffer {
  let bytes: Buffer;
  try {
    bytes = readUpTo(path, FILE_BYTES_MAX);
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    return refuse(code === "ENOENT" ? "there is no such file" : `the file cannot be read (${code})`);
  }
  return bytes.length > FILE_BYTES_MAX ? refuse("the file is larger than 64 MiB") : bytes;
}

function isCertificate(bytes: Buffer): boolean {
  try {
    return new X509Certificate(bytes).raw.length > 0;
  } catch {
    return false;
  }
}

function listOf(crl: DerValue | undefined, refuse: (reason: string) => never): RevocationList {
  const fields = fieldsOf(fieldsOf(crl)[0]);
  // A list of version 1 has no version field.
  const [, name, thisUpdate, ...rest] = fields[0]?.tag === TAGS.integer ? fields.slice(1) : fields;
  if (thisUpdate?.tag !== TAGS.utcTime && thisUpdate?.tag !== TAGS.generalizedTime)
    throw new DerError("it has no date");
  const issuer = nameOf(name);
  const entries = rest.find(({ tag }) => tag === TAGS.sequence);
  const certificates = (entries === undefined ? [] : fieldsOf(entries)).flatMap((entry) => {
    const [serial, , extensions] = fieldsOf(entry);
    const values = new Map(
      (extensions === undefined ? [] : fieldsOf(extensions))
        .map(fieldsOf)
        .map((it) => [oidOf(it[0]), it.at(-1)]),
    );
    if (values.has(CERTIFICATE_ISSUER))
      refuse("this is an indirect CRL, which lists the certificates of other CAs; give each CA's own CRL");
    return values.get(REASON_CODE)?.content.equals(REMOVED) ? [] : { issuer, serial: serialOf(serial) };
  });
  return { issuer, certificates };
}
