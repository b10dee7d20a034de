/**
 * A writer for binary data. Numbers are varints (seven bits per byte, least significant first, up to 2^53 -
 * 1), and strings are length-prefixed UTF-8. It reuses one growing scratch buffer, and `take` returns an
 * exact-size copy.
 */
import { FatalError } from "../errors.ts";

/**
 * The maximum string length for the ASCII fast path. Copying a short string byte by byte is faster than a
 * native call.
 */
const SHORT_TEXT_MAX = 64;

export class ByteWriter {
  readonly #capacityHint: number;
  #bytes: Buffer;
  #length = 0;

  constructor(capacityHint: number) {
    this.#capacityHint = Math.max(64, capacityHint);
    this.#bytes = Buffer.allocUnsafeSlow(this.#capacityHint);
  }

  /** The number of bytes written to the buffer so far. */
  get length(): number {
    return this.#length;
  }

  /** Discards everything written after the first `length` bytes. */
  rewind(length: number): void {
    this.#length = length;
  }

  byte(value: number): void {
    this.#reserve(1);
    this.#bytes[this.#length++] = value;
  }

  /** Sets bits in the byte that was written last. */
  addFlags(flags: number): void {
    const at = this.#length - 1;
    this.#bytes[at] = (this.#bytes[at] ?? 0) | flags;
  }

  /**
   * Writes a varint. Throws `FatalError` with code `invalid_command` unless `value` is a non-negative safe
   * integer.
   */
  varint(value: number): void {
    this.#reserve(8);
    if (value < 0x80 && value >= 0 && Number.isInteger(value)) {
      this.#bytes[this.#length++] = value;
      return;
    }
    if (!Number.isSafeInteger(value) || value < 0) {
      throw new FatalError("invalid_command", `not a number that can be encoded: ${value}`);
    }
    let rest = value;
    while (rest >= 0x80) {
      this.#bytes[this.#length++] = (rest % 0x80) | 0x80;
      rest = Math.floor(rest / 0x80);
    }
    this.#bytes[this.#length++] = rest;
  }

  text(value: string): void {
    if (value.length <= SHORT_TEXT_MAX && this.#asciiText(value)) return;
    const byteLength = Buffer.byteLength(value, "utf8");
    this.varint(byteLength);
    this.#reserve(byteLength);
    this.#bytes.write(value, this.#length, "utf8");
    this.#length += byteLength;
  }

  texts(values: readonly string[]): void {
    this.varint(values.length);
    for (const value of values) this.text(value);
  }

  /** Writes the length of `value`, followed by a copy of its bytes. */
  blob(value: Uint8Array): void {
    const byteLength = value.byteLength;
    this.varint(byteLength);
    this.#reserve(byteLength);
    this.#bytes.set(value, this.#length);
    this.#length += byteLength;
  }

  /** Writes bytes that another writer has encoded. */
  encoded(bytes: Uint8Array): void {
    this.#reserve(bytes.length);
    this.#bytes.set(bytes, this.#length);
    this.#length += bytes.length;
  }

  /** Reserves `count` bytes, to be filled in later by `uint32At` and `uint64At`. */
  skip(count: number): void {
    this.#reserve(count);
    this.#length += count;
  }

  byteAt(offset: number, value: number): void {
    this.#bytes[offset] = value;
  }

  uint32At(offset: number, value: number): void {
    this.#bytes.writeUInt32LE(value, offset);
  }

  /**
   * Writes a 64-bit little-endian integer at `offset`. Throws `FatalError` with code `invalid_command` unless
   * `value` is a non-negative safe integer.
   */
  uint64At(offset: number, value: number): void {
    if (!Number.isSafeInteger(value) || value < 0) {
      throw new FatalError("invalid_command", `not a number that can be encoded: ${value}`);
    }
    this.#bytes.writeUInt32LE(value % 0x1_0000_0000, offset);
    this.#bytes.writeUInt32LE(Math.floor(value / 0x1_0000_0000), offset + 4);
  }

  /**
   * Returns a copy of the written bytes in an unpooled buffer of exactly their size, and resets the writer.
   */
  take(): Buffer {
    const taken = Buffer.allocUnsafeSlow(this.#length);
    this.#bytes.copy(taken, 0, 0, this.#length);
    this.#length = 0;
    // Shrink the scratch buffer when it is mostly unused, so that one huge write does not keep it large
    // forever.
    if (this.#bytes.length > 8 * this.#capacityHint && taken.length < this.#bytes.length / 8) {
      this.#bytes = Buffer.allocUnsafeSlow(this.#capacityHint);
    }
    return taken;
  }

  /** Copies a few written bytes into `target` at `start`, and returns the end offset. */
  copyTo(target: Uint8Array, start: number): number {
    for (let i = 0; i < this.#length; i += 1) target[start + i] = this.#bytes[i] ?? 0;
    return start + this.#length;
  }

  #asciiText(value: string): boolean {
    const characters = value.length;
    this.#reserve(1 + characters);
    const bytes = this.#bytes;
    const start = this.#length;
    for (let i = 0; i < characters; i += 1) {
      const unit = value.charCodeAt(i);
      if (unit >= 0x80) return false;
      bytes[start + 1 + i] = unit;
    }
    bytes[start] = characters;
    this.#length = start + 1 + characters;
    return true;
  }

  #reserve(count: number): void {
    const needed = this.#length + count;
    if (needed > this.#bytes.length) this.#grow(needed);
  }

  #grow(needed: number): void {
    const grown = Buffer.allocUnsafeSlow(Math.max(needed, 2 * this.#bytes.length));
    this.#bytes.copy(grown, 0, 0, this.#length);
    this.#bytes = grown;
  }
}
