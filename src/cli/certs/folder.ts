/**
 * Reads and writes the files of a private CA. A `stem` is the path of a certificate and its key without the
 * `.pem` or `.key` extension. Errors are thrown as `ClientFailure`.
 */
import { createPrivateKey, type KeyObject, randomUUID, X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { asError } from "../../../common/errors.js";
import { yamlText } from "../../config/encoding.js";
import { readUpTo } from "../../config/paths.js";
import { ClientFailure } from "../base/failure.js";
import { oneLine } from "../base/output.js";
import type { Authority } from "./issue.js";

const FILE_BYTES_MAX = 1024 * 1024;

export function certsFailure(message: string): ClientFailure {
  return new ClientFailure("certs_failed", oneLine(message));
}

function read<Value>(file: string, what: string, parse: (pem: string) => Value): Value | undefined {
  try {
    return parse(yamlText(readUpTo(file, FILE_BYTES_MAX)));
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
