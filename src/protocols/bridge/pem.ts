/** Checks the certificates and the key of a bridge, and rewrites them as plain PEM. */
import { ConfigError, invalid } from "../../base/errors.ts";
import { certificatesIn, pairOf, type TlsFile } from "../../services/security/certificate-files.ts";

function fileOf(field: string, text: string): TlsFile {
  if (!text.includes("-----BEGIN "))
    throw invalid(
      `${field}: must be the text of a PEM file (-----BEGIN ...), not its name or its bare base64`,
    );
  return { place: field, bytes: Buffer.from(text), keySetting: "`key`" };
}

function asRequest<Result>(read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    throw error instanceof ConfigError ? invalid(error.message) : error;
  }
}

/**
 * Validates a CA bundle and returns only its certificates, as PEM. The input may also contain a private key,
 * which must be removed because the result is shown to users.
 */
export function checkedAuthorities(ca: string): string {
  return asRequest(() => certificatesIn(fileOf("ca", ca)).join(""));
}

/**
 * Validates a client certificate and its key, and returns both as PEM. The certificate chain starts with the
 * leaf, followed by its issuers. Throws `invalid_request`.
 */
export function checkedPair(cert: string, key: string): { cert: string; key: string } {
  return asRequest(() => {
    const pair = pairOf(fileOf("cert", cert), fileOf("key", key));
    return { cert: pair.cert, key: pair.key };
  });
}
