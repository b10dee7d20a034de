/** Reads the `--ca`, `--cert` and `--cert-key` files, in the same formats that a node accepts. */
import { existsSync } from "node:fs";
import { format, parse } from "node:path";
import { createSecureContext, type SecureContext } from "node:tls";
import { ConfigError } from "../../base/errors.ts";
import { decodeLeniently } from "../../config/encoding.ts";
import { trustedPems } from "../../services/security/authorities.ts";
import { authoritiesOf, pairOf, readTlsFile } from "../../services/security/certificate-files.ts";

/**
 * Replacements that adapt the TLS file reader's error messages, which are written for a node, to client
 * commands.
 */
const CLIENT_WORDS = [
  ["--tls-key", "--cert-key"],
  ["the node's account", "this account"],
  ["the clients' certificates", "the server's certificate"],
  ["-out server.", "-out client."],
] as const;

/**
 * Creates a TLS context from optional CA, certificate and key files. Throws `ConfigError` if a file is
 * unreadable or invalid.
 */
export async function clientContext(ca?: string, cert?: string, key?: string): Promise<SecureContext> {
  try {
    return createSecureContext({
      ...(ca !== undefined && {
        ca: trustedPems(authoritiesOf(await readTlsFile("--ca", ca)), "serverAuth", Date.now()),
      }),
      ...(cert !== undefined && (await clientPair(cert, key))),
    });
  } catch (error) {
    if (!(error instanceof ConfigError)) throw error;
    throw new ConfigError(CLIENT_WORDS.reduce((text, [from, to]) => text.replace(from, to), error.message));
  }
}

export async function clientPair(path: string, named?: string): Promise<{ cert: string; key: string }> {
  const file = await readTlsFile("--cert", path);
  const beside = format({ ...parse(path), base: "", ext: ".key" });
  const isBeside = !decodeLeniently(file.bytes).includes("PRIVATE KEY") && existsSync(beside);
  const keyPath = named ?? (isBeside ? beside : undefined);
  const { cert, key } = pairOf(file, keyPath === undefined ? file : await readTlsFile("--cert-key", keyPath));
  return { cert, key };
}
