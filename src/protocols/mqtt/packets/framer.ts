/**
 * Cuts a connection's bytes into packets (MQTT 3.1.1, 2.2). A packet within one chunk is passed on as a range of that chunk, without a copy. A
 * packet that spans chunks is gathered in a buffer that grows with the bytes received, never with the length that the header claims.
 */
import { byteAt } from "./protocol.js";
import { PacketRefused } from "./refusal.js";

/** Either method may throw; the framer must not be used after that. */
export interface FrameHandler {
  /**
   * Checks a fixed header before any of its body is buffered, and refuses by throwing. `lengthBytes` is the size of the length field. Returns
   * the most bytes of the body to keep.
   */
  header(first: number, remainingLength: number, lengthBytes: number): number;
  /** The packet's body is `bytes[start, end)`, valid during the call only. `skipped` further bytes were discarded, as `header` asked. */
  frame(first: number, bytes: Buffer, start: number, end: number, skipped: number): void;
}

/** A gathering buffer starts at this size: most packets fit. */
const GATHER_BYTES = 256;
/** The lowest first byte of a packet. */
const FIRST_TYPE = 0x10;
/** First byte and at most four of remaining length (2.2.3). */
const HEADER_BYTES_MAX = 5;

export class Framer {
  /** May be replaced between packets. */
  handler: FrameHandler;
  /** Packets handed on so far. */
  frames = 0;
  /** The beginning of a packet that straddles chunks. */
  #gathered: Buffer | null = null;
  #gatheredBytes = 0;
  /** Size of the gathered packet with its header; 0 while its header is incomplete. */
  #gatheredTotal = 0;
  /** How many bytes of the gathered packet are kept. */
  #gatheredKept = Number.POSITIVE_INFINITY;
  #isStopped = false;
  #isHeld = false;
  /** Input that a hold kept back. */
  #rest: Buffer | null = null;
  /** The header that was read last. */
  #first = 0;
  #bodyStart = 0;
  #bodyLength = 0;
  /** How much of the body is wanted. */
  #bodyKept = 0;

  constructor(handler: FrameHandler) {
    this.handler = handler;
  }

  /**
   * Passes on every packet that `chunk` completes. While held it buffers the chunk, so the caller must pause the stream. Throws
   * `PacketRefused` for a bad header; the handler's errors propagate.
   */
  push(chunk: Buffer): void {
    if (this.#isHeld) {
      this.#rest = this.#rest === null ? chunk : Buffer.concat([this.#rest, chunk]);
      return;
    }
    let at = this.#gatheredBytes > 0 ? this.#complete(chunk) : 0;
    while (at < chunk.length && !this.#isStopped) {
      if (this.#isHeld) {
        this.#rest = chunk.subarray(at);
        return;
      }
      if (!this.#readHeader(chunk, at, chunk.length)) {
        this.#gather(chunk, at, chunk.length);
        return;
      }
      const end = this.#bodyStart + this.#bodyLength;
      if (end > chunk.length) {
        this.#expect(at);
        this.#gather(chunk, at, chunk.length);
        return;
      }
      at = end;
      this.#handOn(chunk);
    }
  }

  /** A hold has kept input back. */
  get hasUnhandled(): boolean {
    return this.#rest !== null;
  }

  /** How much is still to come of a packet whose header is complete; 0 between packets. */
  get missingBytes(): number {
    return Math.max(0, this.#gatheredTotal - this.#gatheredBytes);
  }

  /** The memory of the incomplete packet, and of the input that a hold kept back. */
  get bufferedBytes(): number {
    return (this.#gathered?.length ?? 0) + (this.#rest?.buffer.byteLength ?? 0);
  }

  get isHeld(): boolean {
    return this.#isHeld;
  }

  /** Stops after the current packet, until `release`. */
  hold(): void {
    this.#isHeld = true;
  }

  /** Ends a hold. The input that was kept back waits for `resume`. */
  release(): void {
    this.#isHeld = false;
  }

  /** Pushes the input that a hold kept back. Must not be called from a handler. */
  resume(): void {
    const rest = this.#rest;
    this.#rest = null;
    if (rest !== null) this.push(rest);
  }

  /** Discards all further input, including the rest of the current chunk. */
  stop(): void {
    this.#isStopped = true;
    this.#rest = null;
    this.#gathered = null;
    this.#gatheredBytes = 0;
  }

  /** Adds to the gathered packet and hands it on when it is whole; returns how much of the chunk that took. */
  #complete(chunk: Buffer): number {
    let at = 0;
    while (this.#gatheredTotal === 0) {
      if (at === chunk.length) return at;
      at += 1;
      this.#gather(chunk, at - 1, at);
      const gathered = this.#gathered;
      if (gathered !== null && this.#readHeader(gathered, 0, this.#gatheredBytes)) this.#expect(0);
    }
    const end = Math.min(chunk.length, at + this.#gatheredTotal - this.#gatheredBytes);
    this.#gather(chunk, at, end);
    const gathered = this.#gathered;
    if (gathered === null || this.#gatheredBytes < this.#gatheredTotal) return end;
    this.#gathered = null;
    this.#gatheredBytes = 0;
    this.#gatheredTotal = 0;
    this.#gatheredKept = Number.POSITIVE_INFINITY;
    this.#handOn(gathered);
    return end;
  }

  /** Passes the current packet, whose kept part is in `bytes`, to the handler. */
  #handOn(bytes: Buffer): void {
    const start = this.#bodyStart;
    const kept = this.#bodyKept;
    this.frames += 1;
    this.handler.frame(this.#first, bytes, start, start + kept, this.#bodyLength - kept);
  }

  /** Starts gathering the current packet, whose first byte is at `at`. */
  #expect(at: number): void {
    const header = this.#bodyStart - at;
    this.#bodyStart = header;
    this.#gatheredTotal = header + this.#bodyLength;
    this.#gatheredKept = header + this.#bodyKept;
  }

  /** Appends `chunk[from, to)` to the gathered packet, doubling the buffer when full. Bytes beyond `#gatheredKept` are only counted. */
  #gather(chunk: Buffer, from: number, to: number): void {
    const before = this.#gatheredBytes;
    this.#gatheredBytes += to - from;
    const needed = Math.min(this.#gatheredBytes, this.#gatheredKept);
    if (needed <= before) return;
    let gathered = this.#gathered;
    if (gathered === null || gathered.length < needed) {
      const doubled = Math.min(2 * before, this.#gatheredKept);
      const larger = Buffer.allocUnsafe(Math.max(needed, GATHER_BYTES, doubled));
      gathered?.copy(larger, 0, 0, before);
      gathered = larger;
      this.#gathered = larger;
    }
    chunk.copy(gathered, before, from, from + needed - before);
  }

  /** Reads a fixed header at `at`; false when `bytes[at, end)` does not hold all of it. */
  #readHeader(bytes: Buffer, at: number, end: number): boolean {
    const first = byteAt(bytes, at);
    // Refused without waiting for the length (2.2.1).
    if (first < FIRST_TYPE) throw new PacketRefused("protocol_violation", "packet type 0, which is reserved");
    let length = 0;
    let factor = 1;
    let next = at + 1;
    for (;;) {
      if (next >= end) return false;
      const digit = byteAt(bytes, next);
      next += 1;
      length += (digit & 127) * factor;
      if (digit < 128) break;
      factor *= 128;
      if (next - at === HEADER_BYTES_MAX) {
        // No answer: the client may not speak MQTT at all.
        throw new PacketRefused("malformed_packet", "remaining length of more than four bytes", null);
      }
    }
    this.#first = first;
    this.#bodyStart = next;
    this.#bodyLength = length;
    this.#bodyKept = Math.min(length, this.handler.header(first, length, next - at - 1));
    return true;
  }
}
