/**
 * Cuts a connection's bytes into packets (MQTT 3.1.1, 2.2). A packet that lies whole in the received chunk is handed on as a
 * range of that chunk, without a copy; one that straddles chunks is gathered in a buffer that grows with what
 * has really arrived, never with what the header promises. It can be held between two packets of a chunk, and keep no more than the beginning of
 * a packet whose end is not wanted.
 */
import { byteAt } from "./bytes.js";
import { PacketRefused } from "./refusal.js";

/** Takes what the framer finds. Either may throw; the framer is not used after that. */
export interface FrameHandler {
  /** The fixed header is complete; nothing of the rest is buffered yet. `lengthBytes`: how many said the length. Refuses by throwing. */
  header(first: number, remainingLength: number, lengthBytes: number): void;
  /**
   * A whole packet: its variable header and payload are `bytes[start, end)`, valid during the call only. `skipped`: how many more there were, of which
   * nothing was kept (`Framer.skim`).
   */
  frame(first: number, bytes: Buffer, start: number, end: number, skipped: number): void;
}

/** A gathering buffer starts at this size: most packets fit. */
const GATHER_BYTES = 256;
/** The lowest first byte of a packet. */
const FIRST_TYPE = 0x10;
/** First byte and at most four of remaining length (2.2.3). */
const HEADER_BYTES_MAX = 5;

export class Framer {
  /** Takes the next packet. */
  handler: FrameHandler;
  /** Packets handed on so far. */
  frames = 0;
  /** The beginning of a packet that straddles chunks. */
  #gathered: Buffer | null = null;
  #gatheredBytes = 0;
  /** Size of the gathered packet with its header; 0 while its header is incomplete. */
  #gatheredTotal = 0;
  /** How much of it is kept. */
  #gatheredKept = Number.POSITIVE_INFINITY;
  #isStopped = false;
  #isHeld = false;
  /** What a hold left of a chunk. */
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
   * Hands on every packet that `chunk` completes, or keeps the chunk while held: whoever holds should see to it that no more come. Throws
   * `PacketRefused` for a bad header, and what the handler throws.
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

  /** Something was received and held back. */
  get hasRest(): boolean {
    return this.#rest !== null;
  }

  /** How much is still to come of a packet whose header is complete; 0 between packets. */
  get missingBytes(): number {
    return Math.max(0, this.#gatheredTotal - this.#gatheredBytes);
  }

  get isHeld(): boolean {
    return this.#isHeld;
  }

  /** To be called by `header`: of the packet that it judges only so many bytes behind the header are kept, whatever its length. */
  skim(bytes: number): void {
    this.#bodyKept = Math.min(bytes, this.#bodyLength);
  }

  /** After the packet in hand no other is handed on before `release`. */
  hold(): void {
    this.#isHeld = true;
  }

  /** Packets may be handed on again: those that are kept with `goOn`, which is not called from within a handler. */
  release(): void {
    this.#isHeld = false;
  }

  /** Hands on what a hold kept back, as `push` does. */
  goOn(): void {
    const rest = this.#rest;
    this.#rest = null;
    if (rest !== null) this.push(rest);
  }

  /** No further packet is handed on, not even of the chunk in hand. */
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

  /** The packet whose header was read last, which lies in `bytes` as far as it is kept. */
  #handOn(bytes: Buffer): void {
    const start = this.#bodyStart;
    const kept = this.#bodyKept;
    this.frames += 1;
    this.handler.frame(this.#first, bytes, start, start + kept, this.#bodyLength - kept);
  }

  /** The packet whose header was read last is gathered, from its first byte at `at` on. */
  #expect(at: number): void {
    const header = this.#bodyStart - at;
    this.#bodyStart = header;
    this.#gatheredTotal = header + this.#bodyLength;
    this.#gatheredKept = header + this.#bodyKept;
  }

  /** Copies `chunk[from, to)` behind what is gathered, doubling the buffer when it is full; counts what is not kept. */
  #gather(chunk: Buffer, from: number, to: number): void {
    const before = this.#gatheredBytes;
    this.#gatheredBytes += to - from;
    const needed = Math.min(this.#gatheredBytes, this.#gatheredKept);
    if (needed <= before) return;
    let gathered = this.#gathered;
    if (gathered === null || gathered.length < needed) {
      const larger = Buffer.allocUnsafe(Math.max(needed, GATHER_BYTES, 2 * before));
      gathered?.copy(larger, 0, 0, before);
      gathered = larger;
      this.#gathered = larger;
    }
    chunk.copy(gathered, before, from, from + needed - before);
  }

  /** Reads a fixed header at `at`; false when `bytes[at, end)` does not hold all of it. */
  #readHeader(bytes: Buffer, at: number, end: number): boolean {
    const first = byteAt(bytes, at);
    // Whatever follows (2.2.1): there is nothing to wait for.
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
        // Nothing says that this is MQTT at all.
        throw new PacketRefused("malformed_packet", "remaining length of more than four bytes", null);
      }
    }
    this.#first = first;
    this.#bodyStart = next;
    this.#bodyLength = length;
    this.#bodyKept = length;
    this.handler.header(this.#first, length, next - at - 1);
    return true;
  }
}
