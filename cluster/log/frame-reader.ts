/**
 * Reads frames from a file of the Raft log, and verifies their checksums. A frame is the stored form of one
 * append.
 *
 * The returned frames point into the read buffer instead of being copied. They are valid only until the next
 * read, which reuses that buffer.
 */
import { type DiskFile, readFullySync } from "../../common/disk.ts";
import { FRAME_HEADER_BYTES, FRAME_MAGIC, isBodyIntact, readFrameHeader } from "./frame.ts";
import { ALIGNMENT } from "./record.ts";

/** A log frame whose checksums have been verified. `body` is a view of the read buffer. */
export interface ReadFrame {
  readonly sequence: number;
  /** The size of the frame, including its header. */
  readonly bytes: number;
  readonly body: Buffer;
}

export interface FrameReaderOptions {
  /** The file offset at which reading stops (exclusive). */
  readonly end: number;
  readonly windowBytes: number;
}

export class FrameReader {
  readonly #file: DiskFile;
  readonly #seed: number;
  readonly #options: FrameReaderOptions;
  #window: Buffer = Buffer.alloc(0);
  #from = 0;

  constructor(file: DiskFile, seed: number, options: FrameReaderOptions) {
    this.#file = file;
    this.#seed = seed;
    this.#options = options;
  }

  /** Returns the frame at file offset `position`, or `null` if there is no complete, valid frame there. */
  frame(position: number): ReadFrame | null {
    const header = readFrameHeader(this.#view(position, FRAME_HEADER_BYTES), 0, this.#seed);
    if (header === null) return null;
    const bytes = FRAME_HEADER_BYTES + header.bodyBytes;
    if (position + bytes > this.#options.end) return null;
    const body = this.#view(position, bytes).subarray(FRAME_HEADER_BYTES);
    if (body.byteLength < header.bodyBytes || !isBodyIntact(body, header, this.#seed)) return null;
    return { sequence: header.sequence, bytes, body };
  }

  /**
   * Returns how many bytes the append stored at offset `position` of a Raft log file takes, according to its
   * header. The append itself may be incomplete. Returns 0 unless the header is valid and has the serial
   * number `sequence`.
   */
  claimedBytes(position: number, sequence: number): number {
    const header = readFrameHeader(this.#view(position, FRAME_HEADER_BYTES), 0, this.#seed);
    if (header === null || header.sequence !== sequence) return 0;
    return Math.min(FRAME_HEADER_BYTES + header.bodyBytes, this.#options.end - position);
  }

  /**
   * Searches a Raft log file, from offset `position`, for a frame (one stored append) whose sequence number
   * is above `sequence`. Returns the offset of its header, or -1 if there is none.
   *
   * Recovery uses this when frame `sequence` is invalid. A crash can interrupt only the last write, so if a
   * later frame exists, the invalid one is corrupt. Leftover frames in a reused file never match, because
   * their numbers are lower.
   */
  findLaterFrame(position: number, sequence: number): number {
    for (let at = position; at + FRAME_HEADER_BYTES <= this.#options.end;) {
      const window = this.#view(at, this.#options.windowBytes, true);
      const found = findHeader(window, this.#seed, sequence);
      if (found >= 0) return at + found;
      if (window.byteLength <= FRAME_HEADER_BYTES) break;
      // Move on to the next chunk of the log file. Overlap the chunks by the size of a record header, so that
      // the search does not miss a header that spans two chunks.
      at += Math.max(ALIGNMENT, window.byteLength - (window.byteLength % ALIGNMENT) - FRAME_HEADER_BYTES);
    }
    return -1;
  }

  /**
   * Returns the offset just after the last frame header, from `position` on, whose sequence number is above
   * `sequence`. Returns `position` if there is none.
   */
  endOfLaterHeaders(position: number, sequence: number): number {
    let end = position;
    for (let at = this.findLaterFrame(end, sequence); at >= 0; at = this.findLaterFrame(end, sequence))
      end = at + FRAME_HEADER_BYTES;
    return end;
  }

  /**
   * Returns the offset just after the last non-zero byte at or after `position`, or `position` if all of
   * those bytes are zero.
   */
  endOfContent(position: number): number {
    let end = position;
    for (let at = position; at < this.#options.end;) {
      const window = this.#view(at, this.#options.windowBytes, true);
      if (window.byteLength === 0) break;
      const last = lastNonZero(window);
      if (last >= 0) end = at + last + 1;
      at += window.byteLength;
    }
    return end;
  }

  /**
   * Returns `length` bytes of the log file from offset `position`, or fewer at the end of the file. The
   * result is a view of the read buffer, not a copy.
   *
   * Set `some` if a shorter result will do. To save a disk read, it then returns just the bytes already in
   * memory, provided that they are more than one record header.
   */
  #view(position: number, length: number, some = false): Buffer {
    const wanted = Math.min(length, this.#options.end - position);
    const offset = position - this.#from;
    const has = offset >= 0 ? this.#window.byteLength - offset : 0;
    if (has < wanted && !(some && has > FRAME_HEADER_BYTES)) {
      this.#fill(
        position,
        Math.max(wanted, Math.min(this.#options.windowBytes, this.#options.end - position)),
      );
    }
    const start = position - this.#from;
    return this.#window.subarray(start, start + wanted);
  }

  #fill(position: number, length: number): void {
    const whole = this.#window.buffer;
    const target =
      whole.byteLength >= length ? Buffer.from(whole, 0, length) : Buffer.allocUnsafeSlow(length);
    // Keep the bytes from `position` on that are already buffered, so that they are not read twice.
    const kept = position < this.#from ? 0 : this.#window.subarray(position - this.#from).copy(target);
    const read = readFullySync(this.#file, target.subarray(kept), position + kept);
    this.#window = target.subarray(0, kept + read);
    this.#from = position;
  }
}

/**
 * Searches `window`, a chunk of a Raft log file, for a stored append whose serial number is above `sequence`.
 * Returns the offset of the first such append with a valid, 8-byte-aligned header, or -1. `seed` is the
 * file's initial CRC-32 value.
 */
function findHeader(window: Buffer, seed: number, sequence: number): number {
  let at = window.indexOf(FRAME_MAGIC);
  while (at >= 0) {
    if (at % ALIGNMENT === 0) {
      const header = readFrameHeader(window, at, seed);
      if (header !== null && header.sequence > sequence) return at;
    }
    at = window.indexOf(FRAME_MAGIC, at + 1);
  }
  return -1;
}

const ZEROS = Buffer.alloc(64 * 1024);

/** Returns the offset of the last non-zero byte, or -1 if all bytes are zero. */
function lastNonZero(bytes: Buffer): number {
  for (let end = bytes.byteLength; end > 0; end -= ZEROS.byteLength) {
    const start = Math.max(0, end - ZEROS.byteLength);
    if (bytes.compare(ZEROS, 0, end - start, start, end) === 0) continue;
    for (let at = end - 1; at >= start; at -= 1) if (bytes[at] !== 0) return at;
  }
  return -1;
}
