/**
 * Reads the certificates and keys of mosquitto's listeners and bridges, and validates them as a node would.
 */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import {
  authoritiesOf,
  type CertificatePair,
  pairOf,
  type TlsFile,
} from "../../../services/security/certificate-files.ts";
import type { ConfLine } from "../conf/line.ts";
import { readFileBytes, UnusableFile, unusableFileError } from "../conf/paths.ts";
import type { Conf } from "../conf/read-conf.ts";
import { fileOfLine } from "./draft.ts";

const tlsFile = (path: string): TlsFile => ({ place: path, bytes: readFileBytes(path) });

export function pairOfLines(
  conf: Conf,
  cert: ConfLine,
  key: ConfLine | undefined,
): CertificatePair | undefined {
  const [certFile, keyFile] = [cert, key ?? cert].map((line) =>
    fileOfLine(line, () => tlsFile(conf.locate(line.value))),
  );
  return certFile && keyFile && fileOfLine(key ?? cert, () => pairOf(certFile, keyFile));
}

/**
 * Returns the PEM certificates that a `cafile` or `capath` line names, or `undefined` if they cannot be read.
 */
export function authoritiesOfLine(conf: Conf, line: ConfLine): readonly string[] | undefined {
  const path = conf.locate(line.value);
  return fileOfLine(line, () => {
    const files = line.option.endsWith("capath") ? hashedIn(path) : [path];
    return [...new Set(files.flatMap((file) => authoritiesOf(tlsFile(file)).map(String)))];
  });
}

/**
 * Returns the files in a `capath` folder that have the hashed names created by `openssl rehash`. OpenSSL
 * ignores other files, so mosquitto did not trust them.
 */
function hashedIn(folder: string): readonly string[] {
  let names: string[];
  try {
    names = readdirSync(folder).filter((name) => /^[\da-f]{8}\.\d+$/.test(name));
  } catch (error) {
    throw unusableFileError(folder, error);
  }
  if (names.length > 0) return names.sort().map((name) => join(folder, name));
  throw new UnusableFile(
    `${folder} has no certificate under its hashed name; run openssl rehash on the folder`,
  );
}
