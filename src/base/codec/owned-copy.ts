/** Copies that hold no more memory than they show. */

/** The same bytes in a buffer of exactly their size: keeping it keeps nothing else, as a view or a pooled buffer would. */
export function ownedCopy(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.byteLength);
  copy.set(bytes);
  return copy;
}

/** The bytes as a string of one character each. A string takes 16 bytes beside its content, a buffer of its own about 200. */
export function packed(bytes: Uint8Array): string {
  const buffer =
    bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  return buffer.toString("latin1");
}

export function unpacked(text: string): Buffer {
  return Buffer.from(text, "latin1");
}
