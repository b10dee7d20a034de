/**
 * Reads and validates the files given by `--tls-cert`, `--tls-key` and `--tls-client-ca`. Every failure
 * throws a `ConfigError` that states the cause and how to fix it.
 */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { isIP } from "node:net";
import { createSecureContext } from "node:tls";
import { asError } from "../../../common/errors.ts";
import { ConfigError } from "../../base/errors.ts";
import { decodeLeniently } from "../../config/encoding.ts";
import { isRoot } from "./authorities.ts";

export interface TlsFile {
  /** The flag and path that identify this file in error messages. */
  readonly place: string;
  readonly bytes: Buffer;
  /** The name of the private key setting, for use in error messages. Defaults to `--tls-key`. */
  readonly keySetting?: string;
}

export interface CertificatePair {
  /** The certificate chain in PEM format, ready to pass to `node:tls`. */
  readonly cert: string;
  readonly key: string;
  /** The leaf certificate, then its issuers in order, then any other certificates in the file. */
  readonly chain: readonly [X509Certificate, ...X509Certificate[]];
  /** The host names and IP addresses that the certificate covers, or its common name if it lists none. */
  readonly names: readonly string[];
  readonly validFromMs: number;
  /**
   * When the certificate or its direct issuer expires, whichever is earlier. An expired certificate higher in
   * the chain is ignored, because clients may have a valid replacement in their own trust store.
   */
  readonly expiresAtMs: number;
}

/** The maximum size of a certificate or key file. A bundle of all public CAs is only about 250 KiB. */
const FILE_BYTES_MAX = 4 * 1024 * 1024;
const PEM_BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----(?:(?!-----).)*-----END \1-----/gs;
/**
 * Matches the hex-encoded start of a PKCS#12 file: an ASN.1 sequence that begins with version 3 (RFC 7292,
 * 4).
 */
const PKCS12_START = /^30(?:80|82.{4}|83.{6})020103/;
const ENCRYPTED_KEY = "the key has a passphrase; remove it: openssl pkey -in FILE -out server.key";
const READ_FAILURES: Readonly<Record<string, string>> = {
  ENOENT: "there is no such file; correct the path, and in a container mount the target of a link too",
  EACCES: "permission denied; let the node's account read the file and enter its folders",
};

function refuse({ place }: Pick<TlsFile, "place">, reason: string): never {
  throw new ConfigError(`${place}: ${reason}`);
}

export async function readTlsFile(flag: string, path: string): Promise<TlsFile> {
  const place = `${flag} ${JSON.stringify(path)}`;
  try {
    const found = await stat(path);
    if (found.isFile() && found.size <= FILE_BYTES_MAX) return { place, bytes: await readFile(path) };
  } catch (error) {
    const { code = "" } = error as NodeJS.ErrnoException;
    refuse({ place }, READ_FAILURES[code] ?? `the file cannot be read (${code}); check the path`);
  }
  return refuse({ place }, "this is a folder, a pipe or larger than 4 MiB; name the PEM file itself");
}

/**
 * Reads the certificate and key files. If `keyPath` is `null`, the key is expected in the certificate file.
 */
export async function readPairFiles(certPath: string, keyPath: string | null): Promise<[TlsFile, TlsFile]> {
  const cert = await readTlsFile("--tls-cert", certPath);
  return [cert, keyPath === null ? cert : await readTlsFile("--tls-key", keyPath)];
}

export async function readCertificatePair(
  certPath: string,
  keyPath: string | null,
): Promise<CertificatePair> {
  return pairOf(...(await readPairFiles(certPath, keyPath)));
}

/**
 * Parses a certificate chain and its private key, and checks that they match. Validity dates are not checked.
 */
export function pairOf(certFile: TlsFile, keyFile: TlsFile): CertificatePair {
  const certificates = certificatesIn(certFile).sort((a, b) => endOf(b) - endOf(a));
  const privateKey = keyIn(keyFile);
  const leaf =
    certificates.find((certificate) => certificate.checkPrivateKey(privateKey)) ??
    refuse(keyFile, `the key does not belong to ${certFile.place}; give the key that it was issued for`);
  const path = new Set([leaf]);
  // Follow the chain upward from the leaf. Iterating a Set also visits the issuers added during the loop.
  for (const link of path) path.add(certificates.find((issuer) => link.checkIssued(issuer)) ?? link);
  const [, ...others] = new Set([...path, ...certificates]);
  const cert = [leaf, ...others].join("");
  const key = String(privateKey.export({ type: "pkcs8", format: "pem" }));
  try {
    createSecureContext({ cert, key, ca: [] });
  } catch (error) {
    const remedy = "issue it with SHA-256 for an EC P-256 key, or for an RSA key of 2048 bits or more";
    refuse(certFile, `TLS cannot use the certificate (${asError(error).message}); ${remedy}`);
  }
  return {
    cert,
    key,
    chain: [leaf, ...others],
    names: namesOf(leaf),
    validFromMs: Date.parse(leaf.validFrom),
    expiresAtMs: Math.min(...[...path].slice(0, 2).map(endOf)),
  };
}

/** Parses a CA file and returns its certificates. Throws if it contains a revocation list or no CA. */
export function authoritiesOf(file: TlsFile): X509Certificate[] {
  const certificates = certificatesIn(file);
  if (blocksIn(file, "X509 CRL").length > 0)
    refuse(
      file,
      "a node reads no revocation list from this file; take it out, and load it with `jangada certs revoke --crl FILE`",
    );
  if (!certificates.some((certificate) => certificate.ca || isRoot(certificate)))
    refuse(
      file,
      "the file has no certificate of an authority; give the one that issued the clients' certificates",
    );
  return certificates;
}

/** Returns whether the certificate covers this host name or IP address. */
export function isCertified({ chain: [leaf] }: CertificatePair, host: string): boolean {
  // Reject malformed hosts first: OpenSSL throws on some strings, and treats a leading dot as "any
  // subdomain".
  if (!/^[\w:][\w.:-]*$/.test(host)) return false;
  return (isIP(host) === 0 ? leaf.checkHost(host) : leaf.checkIP(host)) !== undefined;
}

function endOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

function namesOf(leaf: X509Certificate): string[] {
  // Splitting on ", " is safe, because Node quotes names with unusual characters and escapes their commas.
  const entries = leaf.subjectAltName?.split(", ") ?? [];
  const names = entries.flatMap((entry) => /^(?:DNS|IP Address):([^"]+)$/.exec(entry)?.[1] ?? []);
  return names.length > 0 ? names : [leaf.toLegacyObject().subject?.CN ?? []].flat();
}

/** Returns the file's PEM blocks whose label ends in `label`, with indentation and blank lines removed. */
function blocksIn(file: TlsFile, label: string): string[] {
  if (PKCS12_START.test(file.bytes.toString("hex", 0, 8)))
    refuse(file, "this is PKCS#12 (.pfx, .p12); convert it: openssl pkcs12 -in FILE -nodes -out server.pem");
  const text = decodeLeniently(file.bytes);
  const blocks = [...text.matchAll(PEM_BLOCK)];
  if (blocks.length !== text.split("-----BEGIN ").length - 1)
    refuse(file, "a PEM block is cut off before its END line; copy the whole file again");
  return blocks.flatMap(([block, name]) => (name?.endsWith(label) ? block.replace(/\s*\n\s*/g, "\n") : []));
}

export function certificatesIn(file: TlsFile): X509Certificate[] {
  const blocks = [...new Set(blocksIn(file, "CERTIFICATE"))];
  try {
    return (blocks.length > 0 ? blocks : [file.bytes]).map((encoded) => new X509Certificate(encoded));
  } catch {
    if (blocks.length > 0) refuse(file, "a certificate in the file is damaged; copy the file again");
    if (blocksIn(file, "PRIVATE KEY").length > 0)
      refuse(
        file,
        `the file has a key and no certificate; the key goes to ${file.keySetting ?? "--tls-key"}`,
      );
    if (blocksIn(file, "REQUEST").length > 0)
      refuse(file, "this is a signing request; give the certificate that the authority issued for it");
    if (blocksIn(file, "PKCS7").length > 0)
      refuse(file, "this is PKCS#7 (.p7b); convert it: openssl pkcs7 -in FILE -print_certs -out server.pem");
    return refuse(file, "the file has no certificate; give one as PEM (-----BEGIN CERTIFICATE-----) or DER");
  }
}

export function keyIn(file: TlsFile): KeyObject {
  const [block] = blocksIn(file, "PRIVATE KEY");
  if (block?.includes("ENCRYPTED")) refuse(file, ENCRYPTED_KEY);
  for (const type of ["pkcs8", "pkcs1", "sec1"] as const) {
    try {
      return createPrivateKey(block ?? { key: file.bytes, format: "der", type });
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === "ERR_MISSING_PASSPHRASE") refuse(file, ENCRYPTED_KEY);
    }
  }
  return refuse(
    file,
    `the file has no readable private key; name one in PEM or DER with ${file.keySetting ?? "--tls-key"}`,
  );
}
