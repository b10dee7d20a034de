/**
 * Encodes and decodes log frames, without I/O. A frame stores one append as a 24-byte header and a body (see
 * record.ts) that is padded to a multiple of 8 bytes. Header layout, little-endian:
 *
 *     u32 magic, u32 body length, f64 sequence, u32 CRC-32 of the body, u32 CRC-32 of the first 20 bytes
 *
 * Both checksums start from the segment's seed, which is derived from its random salt and its number. The
 * sequence number counts all frames of the log. A stale frame in a recycled segment is therefore never
 * mistaken for a current one.
 */
import { crc32 } from "node:zlib";
import { type MeasuredRecord, writeRecordHead } from "./record.ts";

export const FRAME_HEADER_BYTES = 24;
const CHECKED_BYTES = 20;

/**
 * The magic bytes at the start of every log frame. Recovery searches for them to find frames after a corrupt
 * one.
 */
export const FRAME_MAGIC = Buffer.from("JNGF", "latin1");
const MAGIC_NUMBER = FRAME_MAGIC.readUInt32LE(0);

/**
 * The entry size from which data is written to disk without being copied. Smaller entries are cheaper to copy
 * into one buffer.
 */
const BY_REFERENCE_BYTES = 64 * 1024;
const SCRATCH_BYTES = 64 * 1024;
/** The size of the largest scratch buffer that the encoder keeps for reuse. */
const SCRATCH_REUSE_BYTES_MAX = 4 * 1024 * 1024;

export interface FrameHeader {
  readonly bodyBytes: number;
  readonly sequence: number;
  readonly bodyCrc: number;
}

/**
 * Parses the header of a frame, the on-disk form of one Raft log append, at `offset` in `bytes`. Returns
 * `null` if the header is missing or fails its checksum. `seed` is the initial CRC-32 value, which differs
 * for each log file.
 */
export function readFrameHeader(bytes: Buffer, offset: number, seed: number): FrameHeader | null {
  if (offset + FRAME_HEADER_BYTES > bytes.byteLength) return null;
  if (bytes.readUInt32LE(offset) !== MAGIC_NUMBER) return null;
  const crc = crc32(bytes.subarray(offset, offset + CHECKED_BYTES), seed);
  if (crc !== bytes.readUInt32LE(offset + CHECKED_BYTES)) return null;
  return {
    bodyBytes: bytes.readUInt32LE(offset + 4),
    sequence: bytes.readDoubleLE(offset + 8),
    bodyCrc: bytes.readUInt32LE(offset + 16),
  };
}

/**
 * Returns whether the body of an append read from the Raft log matches the CRC-32 in its header. `seed` is
 * the initial CRC value, which differs for each log file.
 */
export function isBodyIntact(body: Buffer, header: FrameHeader, seed: number): boolean {
  return crc32(body, seed) === header.bodyCrc;
}

/**
 * Encodes log records as frames. It reuses a scratch buffer, so each frame must be written before the next is
 * encoded.
 */
export class FrameEncoder {
  #scratch = Buffer.allocUnsafeSlow(SCRATCH_BYTES);

  /**
   * Encodes a record as a frame, and returns the buffers to write in order (usually one). The data of large
   * entries is referenced, not copied. The buffers are valid until the next call.
   */
  encode(measured: MeasuredRecord, sequence: number, seed: number): readonly Uint8Array[] {
    const scratch = this.#scratchFor(measured);
    const parts: Uint8Array[] = [];
    let start = 0;
    let at = writeRecordHead(measured, scratch, FRAME_HEADER_BYTES);
    let bodyBytes = at - FRAME_HEADER_BYTES;
    for (const { data } of measured.record.entries) {
      bodyBytes += data.byteLength;
      if (data.byteLength < BY_REFERENCE_BYTES) {
        scratch.set(data, at);
        at += data.byteLength;
      } else {
        parts.push(scratch.subarray(start, at), data);
        start = at;
      }
    }
    const padding = measured.bodyBytes - bodyBytes;
    scratch.fill(0, at, at + padding);
    at += padding;
    if (at > start || parts.length === 0) parts.push(scratch.subarray(start, at));
    this.#writeHeader(scratch, measured.bodyBytes, sequence, bodyCrc(parts, seed), seed);
    return parts;
  }

  #writeHeader(scratch: Buffer, bodyBytes: number, sequence: number, crc: number, seed: number): void {
    scratch.writeUInt32LE(MAGIC_NUMBER, 0);
    scratch.writeUInt32LE(bodyBytes, 4);
    scratch.writeDoubleLE(sequence, 8);
    scratch.writeUInt32LE(crc, 16);
    scratch.writeUInt32LE(crc32(scratch.subarray(0, CHECKED_BYTES), seed), CHECKED_BYTES);
  }

  #scratchFor(measured: MeasuredRecord): Buffer {
    let bytes = FRAME_HEADER_BYTES + measured.bodyBytes;
    for (const { data } of measured.record.entries) {
      if (data.byteLength >= BY_REFERENCE_BYTES) bytes -= data.byteLength;
    }
    if (bytes <= this.#scratch.byteLength) return this.#scratch;
    const larger = Buffer.allocUnsafeSlow(2 ** Math.ceil(Math.log2(bytes)));
    if (larger.byteLength <= SCRATCH_REUSE_BYTES_MAX) this.#scratch = larger;
    return larger;
  }
}

/**
 * Returns the CRC-32 of an encoded Raft log append, starting from the log file's initial value, `seed`. It
 * covers all the buffers in `parts`, except the header at the start of the first.
 */
function bodyCrc(parts: readonly Uint8Array[], seed: number): number {
  let crc = seed;
  for (let i = 0; i < parts.length; i += 1) {
    const part = parts[i];
    if (part !== undefined) crc = crc32(i === 0 ? part.subarray(FRAME_HEADER_BYTES) : part, crc);
  }
  return crc;
}
