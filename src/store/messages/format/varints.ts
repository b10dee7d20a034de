/** Writes and reads the variable-length fields of message files. */
import { assertInvariant } from "../../../base/errors.ts";

export const VARINT_BYTES_MAX = 8;
/** UTF-8 needs at most three bytes for each UTF-16 code unit of a JavaScript string. */
export const UTF8_BYTES_PER_UNIT = 3;

/**
 * Writes a number of up to 53 bits as a varint: 7 bits per byte, lowest bits first. Returns the end offset.
 */
export function writeVarint(bytes: Buffer, start: number, value: number): number {
  let rest = value;
  let at = start;
  while (rest >= 0x1000_0000) {
    bytes[at++] = (rest % 128) | 0x80;
    rest = Math.floor(rest / 128);
  }
  while (rest >= 0x80) {
    bytes[at++] = (rest & 0x7f) | 0x80;
    rest >>>= 7;
  }
  bytes[at++] = rest;
  return at;
}

/** Reads varints and byte ranges from one block, and throws if a read would pass the block's end. */
export class RecordReader {
  readonly bytes: Buffer;
  readonly end: number;
  at: number;

  constructor(bytes: Buffer, start: number, end: number) {
    this.bytes = bytes;
    this.at = start;
    this.end = end;
  }

  varint(): number {
    let value = 0;
    let scale = 1;
    for (;;) {
      const byte = this.byte();
      value += (byte & 0x7f) * scale;
      if (byte < 0x80) return value;
      scale *= 128;
    }
  }

  byte(): number {
    const byte = this.at < this.end ? this.bytes[this.at] : undefined;
    assertInvariant(byte !== undefined, "a record runs past its block though the checksum holds");
    this.at += 1;
    return byte;
  }

  skip(length: number): number {
    const start = this.at;
    this.at += length;
    assertInvariant(this.at <= this.end, "a record runs past its block though the checksum holds");
    return start;
  }
}
