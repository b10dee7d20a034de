/**
 * Splits a connection's byte stream into packets (MQTT 3.1.1, 2.2). A packet within one chunk is passed on as
 * a range of that chunk, without a copy. A packet that spans chunks is reassembled in a buffer that grows
 * with the bytes received. It takes the length that the header claims only if the handler has reserved that memory,
 * and a part of the packet has arrived.
 */
import { mayAllocateWhole } from "../../../base/limits/announced-length.ts";
import { byteAt } from "./protocol.ts";
import { PacketRefused } from "./refusal.ts";

/** Receives the packets that a `Framer` finds. If either method throws, the framer must not be used again. */
export interface FrameHandler {
  /**
   * Validates a fixed header before any of the body is buffered, and throws to reject the packet.
   * `lengthBytes` is the size of the length field. Returns the maximum number of body bytes to buffer.
   */
  header(first: number, remainingLength: number, lengthBytes: number): number;
  /**
   * Returns whether a complete packet may be handled now. To return false, the handler must call `hold`. It is then asked
   * again after `resume`.
   */
  admits?(first: number, bodyBytes: number): boolean;
  /** The memory that is reserved for the packet being reassembled. */
  readonly reservedBytes?: number;
  /**
   * Handles a packet whose body is `bytes[start, end)`, which is valid only during the call. `skipped` is the
   * number of bytes that were discarded beyond the limit returned by `header`.
   */
  frame(first: number, bytes: Buffer, start: number, end: number, skipped: number): void;
}

/** The initial size of the buffer in which a split packet is reassembled. Most packets fit in it. */
const GATHER_BYTES = 256;
/** The lowest valid value of a packet's first byte, because packet type 0 is reserved. */
const FIRST_TYPE = 0x10;
/**
 * The maximum size of a fixed header: one type byte and up to four bytes of Remaining Length (MQTT 3.1.1,
 * 2.2.3).
 */
const HEADER_BYTES_MAX = 5;
const NOTHING = Buffer.alloc(0);

export class Framer {
  /** The receiver of the packets. It may be replaced between packets. */
  handler: FrameHandler;
  /** The number of packets passed to the handler so far. */
  frames = 0;
  /** The bytes received so far of a packet that spans several chunks. */
  #gathered: Buffer | null = null;
  #gatheredBytes = 0;
  /**
   * The total size of the packet being reassembled, including its header, or 0 while the header is
   * incomplete.
   */
  #gatheredTotal = 0;
  #isStopped = false;
  #isHeld = false;
  /** The unprocessed input that was buffered while the framer was paused by `hold`. */
  #rest: Buffer | null = null;
  /** The first byte of the most recently read fixed header. The next two fields locate that packet's body. */
  #first = 0;
  #bodyStart = 0;
  #bodyLength = 0;
  /** The number of bytes of the current packet's body to pass to the handler. */
  #bodyKept = 0;

  constructor(handler: FrameHandler) {
    this.handler = handler;
  }

  /**
   * Passes every packet that `chunk` completes to the handler. After `hold`, the chunk is buffered instead,
   * so the caller must also pause the stream. Throws `PacketRefused` for an invalid header, and propagates
   * the handler's errors.
   */
  push(chunk: Buffer): void {
    if (this.#isHeld) {
      this.#rest = this.#rest === null ? chunk : Buffer.concat([this.#rest, chunk]);
      return;
    }
    let at = this.#gatheredBytes > 0 ? this.#complete(chunk) : 0;
    // A complete packet that was not admitted is unprocessed input, even if nothing follows it.
    if (this.#gatheredBytes > 0 && this.#gatheredBytes === this.#gatheredTotal)
      this.#rest = at === chunk.length ? NOTHING : chunk.subarray(at);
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
      if (!this.#isAdmitted()) continue;
      at = end;
      this.#handOn(chunk);
    }
  }

  /** Whether input that was buffered during a pause is still unprocessed. */
  get hasUnhandled(): boolean {
    return this.#rest !== null;
  }

  /** The number of bytes still missing from a packet whose header is complete, or 0 between packets. */
  get missingBytes(): number {
    return Math.max(0, this.#gatheredTotal - this.#gatheredBytes);
  }

  /** The memory that the packet being reassembled will take, or 0 if there is none. */
  get packetBytes(): number {
    return Math.min(this.#gatheredTotal, this.#gatheredKept);
  }

  /** The memory used by the input that was buffered during a pause, and by an incomplete packet without a reservation. */
  get unreservedBytes(): number {
    const ofPacket = this.#gathered === null || this.handler.reservedBytes ? 0 : this.#gathered.length;
    return ofPacket + (this.#rest?.buffer.byteLength ?? 0);
  }

  get isHeld(): boolean {
    return this.#isHeld;
  }

  /** Pauses processing after the current packet, until `release` is called. */
  hold(): void {
    this.#isHeld = true;
  }

  /** Ends the pause that `hold` started. The buffered input is not processed until `resume` is called. */
  release(): void {
    this.#isHeld = false;
  }

  /** Processes the input that was buffered during a pause. Must not be called from a handler. */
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
    this.#gatheredTotal = 0;
  }

  /**
   * Appends bytes from `chunk` to the packet being reassembled, and passes the packet to the handler once it
   * is complete. Returns the number of bytes consumed.
   */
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
    if (gathered === null || this.#gatheredBytes < this.#gatheredTotal || !this.#isAdmitted()) return end;
    this.#gathered = null;
    this.#gatheredBytes = 0;
    this.#gatheredTotal = 0;
    this.#handOn(gathered);
    return end;
  }

  #isAdmitted(): boolean {
    return this.handler.admits?.(this.#first, this.#bodyKept) !== false;
  }

  /**
   * Passes the current packet to the handler. `bytes` contains the part of the packet that was not discarded.
   */
  #handOn(bytes: Buffer): void {
    const start = this.#bodyStart;
    const kept = this.#bodyKept;
    this.frames += 1;
    this.handler.frame(this.#first, bytes, start, start + kept, this.#bodyLength - kept);
  }

  /** Starts to reassemble the current packet, whose first byte is at the offset `at`. */
  #expect(at: number): void {
    const header = this.#bodyStart - at;
    this.#bodyStart = header;
    this.#gatheredTotal = header + this.#bodyLength;
  }

  /** The maximum number of bytes to buffer for the packet being reassembled. The rest is discarded. */
  get #gatheredKept(): number {
    return this.#gatheredTotal === 0 ? Number.POSITIVE_INFINITY : this.#bodyStart + this.#bodyKept;
  }

  /**
   * Appends `chunk[from, to)` to the packet being reassembled, doubling the buffer when it is full. Bytes
   * beyond `#gatheredKept` are counted but discarded.
   */
  #gather(chunk: Buffer, from: number, to: number): void {
    const before = this.#gatheredBytes;
    this.#gatheredBytes += to - from;
    const needed = Math.min(this.#gatheredBytes, this.#gatheredKept);
    if (needed <= before) return;
    let gathered = this.#gathered;
    if (gathered === null || gathered.length < needed) {
      const doubled = Math.min(2 * before, this.#gatheredKept);
      const { reservedBytes = 0 } = this.handler;
      const whole = mayAllocateWhole(reservedBytes, needed) ? reservedBytes : 0;
      const larger = Buffer.allocUnsafe(Math.max(needed, GATHER_BYTES, doubled, whole));
      gathered?.copy(larger, 0, 0, before);
      gathered = larger;
      this.#gathered = larger;
    }
    chunk.copy(gathered, before, from, from + needed - before);
  }

  /**
   * Reads the fixed header at the offset `at`. Returns false if `bytes[at, end)` does not contain all of it.
   */
  #readHeader(bytes: Buffer, at: number, end: number): boolean {
    const first = byteAt(bytes, at);
    // Reject the reserved packet type 0 without waiting for the length (MQTT 3.1.1, 2.2.1).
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
        // Close without a response, because the peer may not be an MQTT client at all.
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
