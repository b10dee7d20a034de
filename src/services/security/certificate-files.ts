/** Reads and checks the files of `--tls-cert`, `--tls-key` and `--tls-client-ca`. Every refusal is a `ConfigError` with cause and remedy. */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { readFile, stat } from "node:fs/promises";
import { isIP } from "node:net";
import { createSecureContext } from "node:tls";
import { asError } from "../../../common/errors.js";
import { ConfigError } from "../../base/errors.js";
import { yamlText } from "../../config/encoding.js";
import { isRoot } from "./authorities.js";

export interface TlsFile {
  /** The flag and the path, for messages. */
  readonly place: string;
  readonly bytes: Buffer;
  /** The setting that takes the key, for messages; `--tls-key` unless it is set. */
  readonly keySetting?: string;
}

export interface CertificatePair {
  /** PEM, as `node:tls` takes it. */
  readonly cert: string;
  readonly key: string;
  /** The key's certificate, then its issuers in order, then the others of the file. */
  readonly chain: readonly [X509Certificate, ...X509Certificate[]];
  /** Host names and addresses; the common name if the certificate lists none. */
  readonly names: readonly string[];
  readonly validFromMs: number;
  /** The earlier of the certificate's end and its issuer's. Clients may replace the certificates above those with their own. */
  readonly expiresAtMs: number;
}

/** All public authorities together have about 250 KiB. */
const FILE_BYTES_MAX = 4 * 1024 * 1024;
const PEM_BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----(?:(?!-----).)*-----END \1-----/gs;
/** A sequence that begins with version 3 (RFC 7292, 4), in hexadecimal digits. */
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

/** Without `keyPath` the key is in the certificate's file. */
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

/** Does not judge the dates. */
export function pairOf(certFile: TlsFile, keyFile: TlsFile): CertificatePair {
  const certificates = certificatesIn(certFile).sort((a, b) => endOf(b) - endOf(a));
  const privateKey = keyIn(keyFile);
  const leaf =
    certificates.find((certificate) => certificate.checkPrivateKey(privateKey)) ??
    refuse(keyFile, `the key does not belong to ${certFile.place}; give the key that it was issued for`);
  const path = new Set([leaf]);
  // The loop also visits the issuers that it adds.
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

/** The certificates of a CA file. */
export function authoritiesOf(file: TlsFile): X509Certificate[] {
  const certificates = certificatesIn(file);
  if (blocksIn(file, "X509 CRL").length > 0)
    refuse(file, "revocation lists are not checked; take the list out and use `jangada user block NAME`");
  if (!certificates.some((certificate) => certificate.ca || isRoot(certificate)))
    refuse(
      file,
      "the file has no certificate of an authority; give the one that issued the clients' certificates",
    );
  return certificates;
}

/** Whether a client that dials this name or address finds it in the certificate. */
export function isCertified({ chain: [leaf] }: CertificatePair, host: string): boolean {
  // OpenSSL throws at some texts, and takes a leading dot for any name below.
  if (!/^[\w:][\w.:-]*$/.test(host)) return false;
  return (isIP(host) === 0 ? leaf.checkHost(host) : leaf.checkIP(host)) !== undefined;
}

function endOf({ validTo }: X509Certificate): number {
  return Date.parse(validTo);
}

function namesOf(leaf: X509Certificate): string[] {
  // Node quotes a name with unusual characters, and escapes its commas.
  const entries = leaf.subjectAltName?.split(", ") ?? [];
  const names = entries.flatMap((entry) => /^(?:DNS|IP Address):([^"]+)$/.exec(entry)?.[1] ?? []);
  return names.length > 0 ? names : [leaf.toLegacyObject().subject?.CN ?? []].flat();
}

/** The PEM blocks whose label ends in `label`, without indentation and empty lines. */
function blocksIn(file: TlsFile, label: string): string[] {
  if (PKCS12_START.test(file.bytes.toString("hex", 0, 8)))
    refuse(file, "this is PKCS#12 (.pfx, .p12); convert it: openssl pkcs12 -in FILE -nodes -out server.pem");
  const text = yamlText(file.bytes);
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
