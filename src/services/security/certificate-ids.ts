/**
 * Derives the CA name and the serial number by which a certificate is revoked, from a certificate, a CRL or what a
 * user has typed. Revocations store these texts, so the same certificate must give the same texts in every release.
 */
import { createHash } from "node:crypto";
import type { CertificateId } from "../../base/access/model.ts";
import { invalid } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { contentOf, type DerValue, fieldsOf, oidOf, TAGS, valuesIn } from "./der.ts";

/** The names that OpenSSL prints for the usual attributes of a distinguished name. */
const ATTRIBUTES: Readonly<Record<string, string>> = {
  "2.5.4.3": "CN",
  "2.5.4.5": "serialNumber",
  "2.5.4.6": "C",
  "2.5.4.7": "L",
  "2.5.4.8": "ST",
  "2.5.4.9": "street",
  "2.5.4.10": "O",
  "2.5.4.11": "OU",
  "2.5.4.17": "postalCode",
  "2.5.4.41": "name",
  "1.2.840.113549.1.9.1": "emailAddress",
  "0.9.2342.19200300.100.1.1": "UID",
  "0.9.2342.19200300.100.1.25": "DC",
};
const TELETEX_STRING = 0x14;
const BMP_STRING = 0x1e;
/** The number of characters that are kept of a name that is too long. Each takes at most four bytes. */
const SHORTENED_LENGTH = 56;

/**
 * The number of hexadecimal digits from which a serial number counts as random, and so as unique among all CAs.
 * CAs that count start at 01 or 1000, and the others use at least 64 random bits, some of which may be zero.
 */
export const RANDOM_SERIAL_LENGTH = 14;

/** Returns the id of a certificate in DER, and the name of its subject. Throws `DerError`. */
export function readCertificateId(der: Buffer): CertificateId & { readonly subject: string } {
  const [signed] = fieldsOf(valuesIn(der)[0]);
  const fields = fieldsOf(signed);
  const [serial, , issuer, , subject] = fields[0]?.tag === TAGS.explicit0 ? fields.slice(1) : fields;
  return { issuer: nameOf(issuer), serial: serialOf(serial), subject: nameOf(subject) };
}

export function serialOf(value: DerValue | undefined): string {
  return wholeBytes(contentOf(value, TAGS.integer).toString("hex"));
}

function wholeBytes(hex: string): string {
  const digits = hex.replace(/^0+/, "").toUpperCase() || "0";
  return digits.length % 2 === 0 ? digits : `0${digits}`;
}

/**
 * Returns a distinguished name as `openssl x509 -issuer` prints it. The text is compared instead of the bytes,
 * because some tools write a CRL's issuer with other string types than its certificates.
 */
export function nameOf(name: DerValue | undefined): string {
  const attributes = fieldsOf(name).flatMap(({ content }) => valuesIn(content).map(fieldsOf));
  const parts = attributes.map(
    ([type, value]) => `${ATTRIBUTES[oidOf(type)] ?? oidOf(type)}=${textOf(value)}`,
  );
  return canonicalName(parts.join(", ")) || "(no name)";
}

function textOf(value: DerValue | undefined): string {
  if (value === undefined) return "";
  if (value.tag === BMP_STRING) return new TextDecoder("utf-16be").decode(value.content);
  return value.content.toString(value.tag === TELETEX_STRING ? "latin1" : "utf8");
}

/**
 * Returns a CA's name without the spaces and quotes in which the releases of OpenSSL differ. A name that is too long
 * for a revocation is shortened, and ends in a digest.
 */
export function canonicalName(name: string): string {
  const text = name
    .toWellFormed()
    .replaceAll('"', "")
    .replace(/[\s\p{Cc}\p{Noncharacter_Code_Point}]+/gu, " ")
    .replace(/ ?= ?/g, "=")
    .replace(/ ?, ?/g, ", ")
    .trim()
    .replace(/^(?:issuer|subject)[=:] ?/i, "");
  if (Buffer.byteLength(text) <= limits.accessNameBytesMax) return text;
  const digest = createHash("sha256").update(text).digest("hex").slice(0, 16);
  return `${[...text].slice(0, SHORTENED_LENGTH).join("").trimEnd()}...${digest}`;
}

/**
 * Parses a hexadecimal serial number as OpenSSL, step or a browser prints it: `serial=0A1B`, `0a:1b`, `0a 1b`,
 * `0x0a1b` or `2587 (0xa1b)`. Throws `invalid_request` for anything else.
 */
export function parseSerial(text: string): string {
  // Windows puts an invisible mark before a number that is copied from its certificate dialog.
  const bare = text
    .replace(/\p{Cf}/gu, "")
    .trim()
    .replace(/^serial(?: number)? ?[=:]\s*/i, "");
  // step and Go print long serial numbers in decimal. Sixteen random hexadecimal digits almost always have a letter.
  if (/^[1-9]\d{15,}$/.test(bare))
    throw invalid(
      `the serial number ${bare.slice(0, 160)} looks decimal; give it as 0x${BigInt(bare.slice(0, 160)).toString(16).toUpperCase()}, or put 0x before it if it is hexadecimal`,
    );
  const printed = /^-?\d+ \((-?0x[\da-f]+)\)$/i.exec(bare)?.[1] ?? bare;
  const [, sign, digits] =
    /^(-|\(Negative\))?\s*(?:0x)?([\da-f]+(?:[\s:-]+[\da-f]{2})*)$/i.exec(printed) ?? [];
  const hex = wholeBytes(digits?.replace(/[\s:-]/g, "") ?? "");
  if (digits === undefined || hex.length > 128)
    throw invalid(
      `${JSON.stringify(text.slice(0, 80))} is not a serial number; give it in hexadecimal, as openssl x509 -noout -serial prints it`,
    );
  return sign === undefined ? hex : twosComplement(-BigInt(`0x${hex}`));
}

/** Returns the bytes of a negative serial number. RFC 5280 forbids those, but some CAs have issued them. */
function twosComplement(number: bigint): string {
  let bits = 8;
  while (BigInt.asIntN(bits, number) !== number) bits += 8;
  return wholeBytes(BigInt.asUintN(bits, number).toString(16));
}
