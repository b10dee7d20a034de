/**
 * Reads the few ASN.1 values (X.690) that identify a certificate. Node cannot read a CRL, and the parser of
 * @peculiar/x509 stops at 10,000 values, which is a CRL of about 2,000 certificates.
 */

export const TAGS = {
  integer: 0x02,
  oid: 0x06,
  utcTime: 0x17,
  generalizedTime: 0x18,
  sequence: 0x30,
  /** The first explicitly tagged field of a sequence, `[0]`. */
  explicit0: 0xa0,
} as const;

export interface DerValue {
  readonly tag: number;
  readonly content: Buffer;
}

export class DerError extends Error {}

/** Returns the values that follow each other in `bytes`. Throws `DerError` if one is cut off or malformed. */
export function valuesIn(bytes: Buffer): DerValue[] {
  const values: DerValue[] = [];
  for (let at = 0; at < bytes.length;) {
    const [tag = 0, first = 0x80] = bytes.subarray(at, at + 2);
    const lengthBytes = first < 0x80 ? 0 : first - 0x80;
    const start = at + 2 + lengthBytes;
    if (first === 0x80 || lengthBytes > 4 || start > bytes.length)
      throw new DerError("a length is not valid");
    at = start + (lengthBytes === 0 ? first : bytes.readUIntBE(at + 2, lengthBytes));
    if (at > bytes.length) throw new DerError("a value is cut off");
    values.push({ tag, content: bytes.subarray(start, at) });
  }
  return values;
}

/** Returns a value's content. Throws `DerError` if the value is missing or has another tag. */
export function contentOf(value: DerValue | undefined, tag: number): Buffer {
  if (value?.tag !== tag) throw new DerError("a field is missing");
  return value.content;
}

/** Returns the fields of a sequence. Throws `DerError` for any other value. */
export function fieldsOf(value: DerValue | undefined): DerValue[] {
  return valuesIn(contentOf(value, TAGS.sequence));
}

/** Returns an object identifier in its dotted form. */
export function oidOf(value: DerValue | undefined): string {
  const numbers: number[] = [];
  let number = 0;
  for (const byte of contentOf(value, TAGS.oid)) {
    number = 128 * number + (byte & 0x7f);
    if (byte >= 0x80) continue;
    numbers.push(number);
    number = 0;
  }
  const [first = 0, ...rest] = numbers;
  const arc = Math.min(2, Math.floor(first / 40));
  return [arc, first - 40 * arc, ...rest].join(".");
}
