/** Checks the certificates and the key of a bridge, and rewrites them as plain PEM. */
import { ConfigError, invalid } from "../../base/errors.js";
import { certificatesIn, pairOf, type TlsFile } from "../../services/security/certificate-files.js";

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

/** Only the certificates, because they are shown, and the text may have a key too. */
export function checkedAuthorities(ca: string): string {
  return asRequest(() => certificatesIn(fileOf("ca", ca)).join(""));
}

/** The certificate comes first, then its issuers. Throws `invalid_request`. */
export function checkedPair(cert: string, key: string): { cert: string; key: string } {
  return asRequest(() => {
    const pair = pairOf(fileOf("cert", cert), fileOf("key", key));
    return { cert: pair.cert, key: pair.key };
  });
}
