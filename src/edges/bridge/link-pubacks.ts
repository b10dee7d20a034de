/** Takes the PUBACKs out of a link's bytes before the `mqtt` package reads them. Its parser took a fifth of the time of a backlog. */
import { Duplex } from "node:stream";

const PUBACK = 0x40;
/** A fixed header of five bytes, the packet identifier and the reason code. */
const HEAD_BYTES_MAX = 8;

export class PubackSieve {
  readonly #answered: (packetId: number, code: number) => void;
  /** The beginning of a packet that is too short to judge. */
  #held: Buffer | null = null;
  /** What is left of the present packet, and whether it is passed on. */
  #left = 0;
  #passes = true;

  constructor(answered: (packetId: number, code: number) => void) {
    this.#answered = answered;
  }

  /** Returns the bytes of all other packets. A malformed one is passed on, for the package to refuse. */
  sift(chunk: Buffer): Buffer[] {
    const bytes = this.#held === null ? chunk : Buffer.concat([this.#held, chunk]);
    const passed: Buffer[] = [];
    let [from, at] = [0, 0];
    this.#held = null;
    while (at < bytes.length && (this.#left > 0 || this.#begin(bytes, at))) {
      const end = Math.min(at + this.#left, bytes.length);
      this.#left -= end - at;
      if (!this.#passes) {
        if (from < at) passed.push(bytes.subarray(from, at));
        from = end;
      }
      at = end;
    }
    if (from < at) passed.push(bytes.subarray(from, at));
    if (at < bytes.length) this.#held = Buffer.from(bytes.subarray(at, at + HEAD_BYTES_MAX));
    return passed;
  }

  /** Returns false if more bytes are needed. */
  #begin(bytes: Buffer, start: number): boolean {
    let length = 0;
    let at = start + 1;
    for (let shift = 0; ; shift += 7) {
      const byte = bytes[at++];
      if (byte === undefined) return false;
      length += (byte & 127) << shift;
      if (byte < 128 || shift === 21) break;
    }
    const isPuback = bytes[start] === PUBACK && length >= 2;
    if (isPuback && at + Math.min(length, 3) > bytes.length) return false;
    this.#left = at - start + length;
    this.#passes = !isPuback;
    if (isPuback) this.#answered(bytes.readUInt16BE(at), length === 2 ? 0 : bytes.readUInt8(at + 2));
    return true;
  }
}

/** The stream as the package gets it. Either ends the other. */
export function withoutPubacks(stream: Duplex, answered: (packetId: number, code: number) => void): Duplex {
  const sieve = new PubackSieve(answered);
  const rest = new Duplex({
    read: () => stream.resume(),
    writev(pieces, done) {
      if (stream.writable) stream.write(Buffer.concat(pieces.map(({ chunk }) => chunk)));
      done();
    },
    destroy(error, done) {
      stream.destroy();
      done(error);
    },
  });
  stream.on("data", (chunk: Buffer) => {
    for (const piece of sieve.sift(chunk)) if (!rest.push(piece)) stream.pause();
  });
  stream.once("close", () => rest.destroy());
  return rest;
}
