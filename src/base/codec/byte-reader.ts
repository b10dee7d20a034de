/**
 * A reader for untrusted binary data. It checks bounds, UTF-8 validity and the safe integer range. All
 * failures throw `FatalError` with a code chosen by the caller.
 */
import { FatalError } from "../errors.ts";

/**
 * The place value of a varint's eighth and last byte. Eight bytes hold 56 bits, enough for a 53-bit safe
 * integer.
 */
const VARINT_SHIFT_MAX = 2 ** 49;

/**
 * The maximum byte length of a string that `sharedText` caches. The cache avoids decoding frequent strings,
 * such as topic names and content types, again and again.
 */
const SHARED_TEXT_MAX = 64;
const SHARED_SLOTS = 4096;
const sharedTexts: string[] = new Array<string>(SHARED_SLOTS).fill("");

export class ByteReader {
  readonly #bytes: Buffer;
  readonly #end: number;
  readonly #errorCode: string;
  #at = 0;

  /** Reads `bytes`; malformed input throws `FatalError` with `errorCode`. */
  constructor(bytes: Uint8Array, errorCode: string) {
    this.#bytes =
      bytes instanceof Buffer ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.#end = bytes.byteLength;
    this.#errorCode = errorCode;
  }

  /** Bytes not read yet. */
  get remaining(): number {
    return this.#end - this.#at;
  }

  /**
   * Creates the error for malformed input at the current offset. Use it as `throw reader.malformed("...")`.
   */
  malformed(what: string): FatalError {
    return new FatalError(this.#errorCode, `malformed bytes: ${what} at byte ${this.#at} of ${this.#end}`);
  }

  byte(): number {
    const value = this.#bytes[this.#at];
    if (value === undefined) throw this.malformed("end reached");
    this.#at += 1;
    return value;
  }

  varint(): number {
    const first = this.byte();
    if (first < 0x80) return first;
    let value = first & 0x7f;
    for (let unit = 0x80; unit <= VARINT_SHIFT_MAX; unit *= 0x80) {
      const next = this.byte();
      value += (next & 0x7f) * unit;
      if (next < 0x80) {
        if (!Number.isSafeInteger(value)) break;
        return value;
      }
    }
    throw this.malformed("number out of range");
  }

  /** Reads an unsigned 64-bit little-endian integer. Throws if it is not a safe integer. */
  uint64(): number {
    if (this.remaining < 8) throw this.malformed("end reached");
    const value = this.#bytes.readUInt32LE(this.#at) + this.#bytes.readUInt32LE(this.#at + 4) * 0x1_0000_0000;
    if (!Number.isSafeInteger(value)) throw this.malformed("number out of range");
    this.#at += 8;
    return value;
  }

  uint32(): number {
    if (this.remaining < 4) throw this.malformed("end reached");
    const value = this.#bytes.readUInt32LE(this.#at);
    this.#at += 4;
    return value;
  }

  /** Reads a length-prefixed byte string. The result is a view of the input, not a copy. */
  blob(): Buffer {
    const length = this.#length();
    const start = this.#at;
    this.#at = start + length;
    return this.#bytes.subarray(start, start + length);
  }

  /**
   * Reads a length-prefixed UTF-8 string without caching it. Use `sharedText` for strings that often repeat.
   */
  text(): string {
    const length = this.#length();
    return length === 0 ? "" : this.#utf8(length);
  }

  /**
   * Reads a length-prefixed UTF-8 string through a cache, so that a recently seen string is usually not
   * allocated again.
   */
  sharedText(): string {
    const length = this.#length();
    if (length === 0) return "";
    if (length > SHARED_TEXT_MAX) return this.#utf8(length);
    const bytes = this.#bytes;
    const start = this.#at;
    let hash = 0;
    let bits = 0;
    for (let i = start; i < start + length; i += 1) {
      const value = bytes[i] ?? 0;
      hash = (Math.imul(hash, 31) + value) | 0;
      bits |= value;
    }
    if (bits >= 0x80) return this.#utf8(length);
    const slot = (hash ^ (hash >>> 12)) & (SHARED_SLOTS - 1);
    const known = sharedTexts[slot] ?? "";
    if (known.length === length && this.#isNext(known)) {
      this.#at = start + length;
      return known;
    }
    const text = this.#utf8(length);
    sharedTexts[slot] = text;
    return text;
  }

  /**
   * Reads a count and then that many items. Each item takes at least one byte, so a count above the remaining
   * length is rejected before any memory is allocated.
   */
  list<Item>(read: (reader: ByteReader) => Item): Item[] {
    const count = this.varint();
    if (count > this.remaining) throw this.malformed("end reached");
    const items: Item[] = new Array(count);
    for (let i = 0; i < count; i += 1) items[i] = read(this);
    return items;
  }

  /** Reads one byte as an index into `values`, and returns that element. */
  oneOf<Value>(values: readonly Value[]): Value {
    const value = values[this.byte()];
    if (value === undefined) throw this.malformed("unknown kind");
    return value;
  }

  flag(): boolean {
    return this.oneOf([false, true]);
  }

  texts(): string[] {
    return this.list(() => this.sharedText());
  }

  /** Skips the next bytes if they equal `expected`, and returns whether it did. */
  skipIfNext(expected: Uint8Array): boolean {
    for (let i = 0; i < expected.length; i += 1) if (expected[i] !== this.#bytes[this.#at + i]) return false;
    this.#at += expected.length;
    return true;
  }

  /** Checks that the whole input has been read, and throws if any bytes are left over. */
  end(): void {
    if (this.#at !== this.#end) throw this.malformed("bytes left over");
  }

  #length(): number {
    const length = this.varint();
    if (length > this.#end - this.#at) throw this.malformed("end reached");
    return length;
  }

  #isNext(ascii: string): boolean {
    for (let i = 0; i < ascii.length; i += 1) {
      if (ascii.charCodeAt(i) !== this.#bytes[this.#at + i]) return false;
    }
    return true;
  }

  #utf8(length: number): string {
    const start = this.#at;
    const end = start + length;
    const text = this.#bytes.toString("utf8", start, end);
    // Decoding replaces invalid UTF-8 with U+FFFD, but valid text can contain that character too. Re-encode
    // the text to distinguish the two cases.
    if (text.includes("\ufffd") && !Buffer.from(text, "utf8").equals(this.#bytes.subarray(start, end))) {
      throw this.malformed("text is not UTF-8");
    }
    this.#at = end;
    return text;
  }
}
