/** The certificates and keys of listeners and bridges, checked with the node's own reader. */
import { readdirSync } from "node:fs";
import { join } from "node:path";
import {
  authoritiesOf,
  type CertificatePair,
  pairOf,
  type TlsFile,
} from "../../../services/security/certificate-files.js";
import type { Line } from "../conf/line.js";
import { readBytes, UnusableFile, unusable } from "../conf/paths.js";
import type { Conf } from "../conf/read-conf.js";
import { fileOfLine } from "./draft.js";

const tlsFile = (path: string): TlsFile => ({ place: path, bytes: readBytes(path) });

export function pairOfLines(conf: Conf, cert: Line, key: Line | undefined): CertificatePair | undefined {
  const [certFile, keyFile] = [cert, key ?? cert].map((line) =>
    fileOfLine(line, () => tlsFile(conf.locate(line.value))),
  );
  return certFile && keyFile && fileOfLine(key ?? cert, () => pairOf(certFile, keyFile));
}

/** The certificates of a `cafile` or a `capath`, as PEM. */
export function authoritiesOfLine(conf: Conf, line: Line): readonly string[] | undefined {
  const path = conf.locate(line.value);
  return fileOfLine(line, () => {
    const files = line.option.endsWith("capath") ? hashedIn(path) : [path];
    return [...new Set(files.flatMap((file) => authoritiesOf(tlsFile(file)).map(String)))];
  });
}

/** OpenSSL looks only at the names that `openssl rehash` makes, so any other certificate there was not trusted. */
function hashedIn(folder: string): readonly string[] {
  let names: string[];
  try {
    names = readdirSync(folder).filter((name) => /^[\da-f]{8}\.\d+$/.test(name));
  } catch (error) {
    throw unusable(folder, error);
  }
  if (names.length > 0) return names.sort().map((name) => join(folder, name));
  throw new UnusableFile(
    `${folder} has no certificate under its hashed name; run openssl rehash on the folder`,
  );
}
