/** Copies bytes for long-term storage in memory, without retaining a larger underlying buffer. */

/**
 * Copies bytes into an unpooled buffer of exactly their size. Unlike a view or a pooled buffer, the copy
 * keeps no other memory alive.
 */
export function ownedCopy(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.byteLength);
  copy.set(bytes);
  return copy;
}

/**
 * Converts bytes to a Latin-1 string to save memory. A string has 16 bytes of overhead, and an unpooled
 * buffer about 200.
 */
export function toLatin1(bytes: Uint8Array): string {
  const buffer =
    bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return buffer.toString("latin1");
}

export function fromLatin1(text: string): Buffer {
  return Buffer.from(text, "latin1");
}
