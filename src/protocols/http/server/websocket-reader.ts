/**
 * Reads a client's WebSocket frames (RFC 6455, 5.2), and passes on binary data as it arrives. The `ws` library would
 * buffer each message in full. It could then neither skip an oversized PUBLISH, nor keep the connection open.
 */

/** The reason why a frame ends the connection. */
export type FrameFault = "text" | "invalid" | "too_large";

export interface FrameListener {
  /** Receives the next unmasked bytes of a binary message. */
  data(bytes: Buffer): void;
  /** Receives the next bytes of a ping, pong or close frame, unchanged and including the header. */
  control(bytes: Buffer): void;
  failed(fault: FrameFault): void;
}

const Opcode = { Continuation: 0, Text: 1, Binary: 2, Close: 8, Ping: 9, Pong: 10 } as const;
const FIN = 0x80;
const RESERVED_BITS = 0x70;
const MASKED = 0x80;
const MASK_BYTES = 4;
/** The values of the 7-bit length field which say that a length of 16 or 64 bits follows. */
const LENGTH_16 = 126;
const LENGTH_64 = 127;
const HEADER_BYTES_MAX = 2 + 8 + MASK_BYTES;

export class WebSocketReader {
  readonly #listener: FrameListener;
  readonly #header = Buffer.alloc(HEADER_BYTES_MAX);
  #headerBytes = 0;
  #opcode: number = Opcode.Binary;
  /** The payload bytes of the current frame that have yet to arrive. */
  #missingBytes = 0;
  /** The masking key, rotated so that its highest byte applies to the next byte of the payload. */
  #mask = 0;
  /** Whether a fragmented message awaits a continuation frame. */
  #isFragmented = false;
  #isDone = false;

  constructor(listener: FrameListener) {
    this.#listener = listener;
  }

  /** Whether a close frame or a fault has ended the input. Further bytes are discarded. */
  get isDone(): boolean {
    return this.#isDone;
  }

  /** Reads the next bytes of the connection. It unmasks them in place. */
  push(chunk: Buffer): void {
    for (let at = 0; at < chunk.length && !this.#isDone;) {
      if (this.#missingBytes === 0) {
        this.#addToHeader(chunk.readUInt8(at));
        at += 1;
      } else {
        const bytes = chunk.subarray(at, at + this.#missingBytes);
        at += bytes.length;
        this.#missingBytes -= bytes.length;
        if (this.#opcode < Opcode.Close) this.#listener.data(this.#unmasked(bytes));
        else this.#passControl(bytes);
      }
    }
  }

  #addToHeader(byte: number): void {
    const header = this.#header;
    header[this.#headerBytes] = byte;
    this.#headerBytes += 1;
    if (this.#headerBytes < 2) return;
    const first = header.readUInt8(0);
    const second = header.readUInt8(1);
    const length = second & ~MASKED;
    const maskAt = length === LENGTH_64 ? 10 : length === LENGTH_16 ? 4 : 2;
    const fault = this.#faultOf(first, second);
    if (fault !== null) this.#fail(fault);
    else if (this.#headerBytes === maskAt + MASK_BYTES) this.#beginFrame(first, length, maskAt);
  }

  #faultOf(first: number, second: number): FrameFault | null {
    if ((first & RESERVED_BITS) !== 0 || (second & MASKED) === 0) return "invalid";
    switch (first & 15) {
      case Opcode.Continuation:
        return this.#isFragmented ? null : "invalid";
      case Opcode.Text:
        return this.#isFragmented ? "invalid" : "text";
      case Opcode.Binary:
        return this.#isFragmented ? "invalid" : null;
      case Opcode.Close:
      case Opcode.Ping:
      case Opcode.Pong:
        // A control frame is short and never fragmented (RFC 6455, 5.5).
        return (first & FIN) === 0 || (second & ~MASKED) >= LENGTH_16 ? "invalid" : null;
      default:
        return "invalid";
    }
  }

  #beginFrame(first: number, length: number, maskAt: number): void {
    const header = this.#header;
    // A length of 4 GiB or more is a mistake, because the largest MQTT packet has 256 MiB.
    if (length === LENGTH_64 && header.readUInt32BE(2) !== 0) {
      this.#fail("too_large");
      return;
    }
    this.#headerBytes = 0;
    this.#opcode = first & 15;
    this.#missingBytes =
      length === LENGTH_64 ? header.readUInt32BE(6) : length === LENGTH_16 ? header.readUInt16BE(2) : length;
    this.#mask = header.readInt32BE(maskAt);
    if (this.#opcode < Opcode.Close) this.#isFragmented = (first & FIN) === 0;
    else this.#passControl(Buffer.from(header.subarray(0, maskAt + MASK_BYTES)));
  }

  #passControl(bytes: Buffer): void {
    this.#isDone = this.#opcode === Opcode.Close && this.#missingBytes === 0;
    this.#listener.control(bytes);
  }

  #unmasked(bytes: Buffer): Buffer {
    let mask = this.#mask;
    for (let at = 0; at < bytes.length; at += 1) {
      mask = (mask << 8) | (mask >>> 24);
      bytes[at] = (bytes[at] as number) ^ mask;
    }
    this.#mask = mask;
    return bytes;
  }

  #fail(fault: FrameFault): void {
    this.#isDone = true;
    this.#listener.failed(fault);
  }
}
