/**
 * Reads and writes the files of a private CA. A `stem` is the path of a certificate and its key without the
 * `.pem` or `.key` extension. Errors are thrown as `ClientFailure`.
 */
import { createPrivateKey, type KeyObject, randomUUID, X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, readdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { asError } from "../../../common/errors.ts";
import { decodeLeniently } from "../../config/encoding.ts";
import { readUpTo } from "../../config/paths.ts";
import { readCertificateId } from "../../services/security/certificate-ids.ts";
import { ClientFailure } from "../base/failure.ts";
import { oneLine } from "../base/output.ts";
import type { Authority } from "./issue.ts";
import { checkUser, fileNameOf } from "./names.ts";

const FILE_BYTES_MAX = 1024 * 1024;

export function certsFailure(message: string): ClientFailure {
  return new ClientFailure("certs_failed", oneLine(message));
}

export function stemOf(directory: string, user?: string): string {
  if (user === undefined) return join(directory, "server");
  checkUser(user);
  return join(directory, "clients", fileNameOf(user));
}

/** Returns the folder with a client's renewed and revoked certificates, each named after its serial number. */
function replacedFolderOf(directory: string, user: string): string {
  return join(directory, "replaced", fileNameOf(user));
}

function read<Value>(file: string, what: string, parse: (pem: string) => Value): Value | undefined {
  try {
    return parse(decodeLeniently(readUpTo(file, FILE_BYTES_MAX)));
  } catch (error) {
    const { code, syscall } = error as NodeJS.ErrnoException;
    if (code === "ENOENT") return undefined;
    throw certsFailure(
      syscall
        ? `${file} cannot be read (${code}); check its path and owner`
        : `${file} is not ${what}; restore it`,
    );
  }
}

export function readKey(stem: string): KeyObject | undefined {
  return read(`${stem}.key`, "a PEM key without a passphrase", createPrivateKey);
}

export function readCertificate(stem: string): X509Certificate | undefined {
  return read(`${stem}.pem`, "a PEM certificate", (pem) => new X509Certificate(pem));
}

export function readAuthority(directory: string): Authority {
  const stem = join(directory, "ca");
  const certificate = readCertificate(stem);
  const key = readKey(stem);
  if (certificate === undefined || key === undefined)
    throw certsFailure(
      `${stem}.${certificate ? "key" : "pem"} is missing; --dir names the CA's folder, and jangada certs init makes a new CA`,
    );
  if (!certificate.checkPrivateKey(key))
    throw certsFailure(`${stem}.key is not the key of ${stem}.pem; restore the pair`);
  const canSign = key.asymmetricKeyType === "rsa" || key.asymmetricKeyDetails?.namedCurve === "prime256v1";
  if (!certificate.ca || !canSign)
    throw certsFailure(`${stem}.pem is not a CA with a P-256 or an RSA key; use the tool that made it`);
  if (Date.parse(certificate.validTo) < Date.now())
    throw certsFailure(`${stem}.pem has expired; jangada certs init with another --dir makes a new CA`);
  return { pem: certificate.toString(), key };
}

export function readReplaced(directory: string, user: string): X509Certificate[] {
  const folder = replacedFolderOf(directory, user);
  const names = existsSync(folder) ? readdirSync(folder).filter((name) => name.endsWith(".pem")) : [];
  return names.sort().flatMap((name) => readCertificate(join(folder, name.slice(0, -".pem".length))) ?? []);
}

/** Keeps a copy of a client's certificate that is about to be renewed, so that it can still be revoked. */
export function keepReplaced(directory: string, user: string, certificate: X509Certificate): void {
  const { serial } = readCertificateId(certificate.raw);
  writePair(join(replacedFolderOf(directory, user), serial), String(certificate), undefined);
}

/**
 * Moves a client's revoked certificate and its key out of the way, so that the next one gets a new key. Returns the
 * folder that they are in now, or `undefined` if the client had no current certificate.
 */
export function retire(directory: string, user: string): string | undefined {
  const stem = stemOf(directory, user);
  const certificate = readCertificate(stem);
  if (certificate?.toLegacyObject().subject?.CN !== user) return undefined;
  const folder = replacedFolderOf(directory, user);
  const { serial } = readCertificateId(certificate.raw);
  try {
    mkdirSync(folder, { recursive: true });
    for (const extension of [".key", ".pem"])
      if (existsSync(stem + extension)) renameSync(stem + extension, join(folder, serial + extension));
  } catch (error) {
    throw certsFailure(
      `the certificate is revoked, but was not moved (${asError(error).message}); delete ${stem}.pem and its key before you make a new one`,
    );
  }
  return folder;
}

export function refuseExisting(stem: string, remedy: string): void {
  const found = [`${stem}.pem`, `${stem}.key`].find((file) => existsSync(file));
  if (found !== undefined) throw certsFailure(`${found} exists and is not overwritten; ${remedy}`);
}

/**
 * Writes the certificate `pem` to `<stem>.pem`, and `newKey`, if given, to `<stem>.key`. Fails instead of
 * overwriting an existing key, even one that a concurrent command has just created. The certificate file is
 * replaced atomically, because a running node may be reading it.
 */
export function writePair(stem: string, pem: string, newKey: KeyObject | undefined): void {
  const draft = join(dirname(stem), `.${randomUUID()}`);
  try {
    mkdirSync(dirname(stem), { recursive: true });
    writeFileSync(draft, pem, { mode: 0o644, flag: "wx", flush: true });
    if (newKey !== undefined)
      writeFileSync(`${stem}.key`, newKey.export({ type: "pkcs8", format: "pem" }), {
        mode: 0o600,
        flag: "wx",
        flush: true,
      });
    renameSync(draft, `${stem}.pem`);
  } catch (error) {
    if (existsSync(draft)) rmSync(draft);
    throw certsFailure(`${stem}.pem was not written (${asError(error).message}); check the folder of --dir`);
  }
}
