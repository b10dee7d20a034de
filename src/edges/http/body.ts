/**
 * Collects bodies. Most come whole with their headers: they are handed on as the view that Node read them into, without a copy. What is announced or
 * turns out to be too large is refused before more of it is read, and all bodies that are under way share one budget: where it is used up the
 * slowest sender gives its place up, so that slow ones cannot fill the memory, nor keep others out.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { JangadaError } from "../../errors.js";
import { limits } from "../../limits.js";
import type { Clock } from "../../runtime/clock.js";
import { type Coding, codingOf, Unpacker } from "./content-coding.js";

/** Takes the whole body. The bytes may only be used during the call, or copied. */
export type BodyTaken = (body: Buffer) => void;
/** Takes the reason why the body is not read any further, or cannot be. */
export type BodyRefused = (reason: unknown) => void;

/** A body may take this long before it counts as slow. */
const PATIENCE_MS = 10_000;

const EMPTY = Buffer.alloc(0);

/** The announced length; `undefined` when the body is chunked or there is none. Node has checked that it is a number. */
export function announcedLength(request: IncomingMessage): number | undefined {
  const header = request.headers["content-length"];
  return header === undefined ? undefined : Number(header);
}

/** Whether the client sends its body only once it is told to (RFC 9110, 10.1.1: not in HTTP/1.0). */
export function waitsForLeave(request: IncomingMessage): boolean {
  return request.headers.expect !== undefined && request.httpVersionMinor > 0;
}

/** Tells a client that waits for leave to send a body of at most `bytesMax` to go on; one that has more to send is better refused before it does. */
export function giveLeave(request: IncomingMessage, response: ServerResponse, bytesMax: number): void {
  if (waitsForLeave(request) && (announcedLength(request) ?? 0) <= bytesMax) response.writeContinue();
}

/** Pieces smaller than this are copied together; a body in chunks of one byte would else cost a hundred times its size. */
const PIECE_BYTES = 16 * 1024;

/** The pieces of a body as they come. Large ones are kept as they are, small ones gathered. */
class Pieces {
  readonly #whole: Buffer[] = [];
  #small = EMPTY;
  #smallBytes = 0;
  #wholeBytes = 0;

  get length(): number {
    return this.#wholeBytes + this.#smallBytes;
  }

  /** Memory that is held. */
  get bytesHeld(): number {
    return this.#wholeBytes + this.#small.length;
  }

  add(piece: Buffer): void {
    if (piece.length >= PIECE_BYTES) {
      this.#close();
      this.#keep(piece);
      return;
    }
    if (this.#smallBytes + piece.length > this.#small.length) this.#makeRoom(piece.length);
    piece.copy(this.#small, this.#smallBytes);
    this.#smallBytes += piece.length;
  }

  joined(): Buffer {
    this.#close();
    return Buffer.concat(this.#whole, this.#wholeBytes);
  }

  /** Doubles up to a full piece, then begins the next one. */
  #makeRoom(bytes: number): void {
    if (this.#smallBytes >= PIECE_BYTES) this.#close();
    const larger = Buffer.allocUnsafeSlow(Math.max(256, 2 * this.#smallBytes, this.#smallBytes + bytes));
    this.#small.copy(larger, 0, 0, this.#smallBytes);
    this.#small = larger;
  }

  #close(): void {
    if (this.#smallBytes > 0) this.#keep(this.#small.subarray(0, this.#smallBytes));
    this.#small = EMPTY;
    this.#smallBytes = 0;
  }

  #keep(piece: Buffer): void {
    this.#whole.push(piece);
    this.#wholeBytes += piece.length;
  }
}

/** A body that is not complete. */
interface Upload {
  readonly pieces: Pieces;
  readonly sinceMs: number;
  /** Ends it, for want of room. */
  readonly giveUp: () => void;
}

export class BodyReader {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #unpacker = new Unpacker();
  readonly #uploads = new Set<Upload>();
  #bytesUnderWay = 0;

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** Bytes of bodies that are not complete, or not unpacked yet. */
  get bytesUnderWay(): number {
    return this.#bytesUnderWay;
  }

  /**
   * Reads the body, unpacks it where it comes packed, and calls `taken` once it is complete; or `refused` with `payload_too_large`, `overloaded`, or
   * what is wrong with its packing; neither when the client goes away. Throws `UnknownCoding`.
   */
  read(request: IncomingMessage, bytesMax: number, taken: BodyTaken, refused: BodyRefused): void {
    // The client left while its login was checked: no event would end the upload.
    if (request.destroyed) return;
    const coding = codingOf(request.headers);
    const length = announcedLength(request);
    if (length !== undefined && length > bytesMax) {
      refused(new JangadaError("payload_too_large"));
      return;
    }
    if (length === 0 || (length === undefined && request.headers["transfer-encoding"] === undefined)) {
      request.resume();
      taken(EMPTY);
      return;
    }
    const whole =
      coding === null ? taken : (body: Buffer) => this.#unpack(body, { coding, bytesMax, taken, refused });
    if (length === undefined) {
      // An empty one ends without any `data`.
      this.#readOn(request, EMPTY, bytesMax, whole, refused);
      return;
    }
    request.once("data", (first: Buffer) => {
      if (first.length === length) whole(first);
      else this.#readOn(request, first, bytesMax, whole, refused);
    });
  }

  #unpack(
    body: Buffer,
    how: { readonly coding: Coding; readonly bytesMax: number; taken: BodyTaken; refused: BodyRefused },
  ): void {
    const packed = Buffer.from(body);
    this.#bytesUnderWay += packed.length;
    this.#unpacker
      .unpack(packed, how.coding, how.bytesMax)
      .finally(() => {
        this.#bytesUnderWay -= packed.length;
      })
      .then(how.taken, how.refused);
  }

  #readOn(
    request: IncomingMessage,
    first: Buffer,
    bytesMax: number,
    taken: BodyTaken,
    refused: BodyRefused,
  ): void {
    const pieces = new Pieces();
    let counted = 0;
    const settle = (): void => {
      this.#uploads.delete(upload);
      this.#bytesUnderWay -= counted;
      request.off("data", take).off("end", end).off("close", settle);
    };
    const giveUp = (): void => {
      settle();
      refused(new JangadaError("overloaded", "too many bodies are under way, and this one is the slowest"));
    };
    const take = (chunk: Buffer): void => {
      pieces.add(chunk);
      this.#bytesUnderWay += pieces.bytesHeld - counted;
      counted = pieces.bytesHeld;
      if (pieces.length > bytesMax) {
        settle();
        refused(new JangadaError("payload_too_large"));
      } else if (this.#bytesUnderWay > limits.httpBodyBytesUnderWayMax) this.#slowest(upload).giveUp();
    };
    const end = (): void => {
      settle();
      taken(pieces.joined());
    };
    const upload: Upload = { pieces, sinceMs: this.#clock.monotonicMs(), giveUp };
    this.#uploads.add(upload);
    request.on("data", take).once("end", end).once("close", settle);
    take(first);
  }

  /** Who gives a place up: of those that have taken long the one with the least to show for it, else the one that asks for more. */
  #slowest(newest: Upload): Upload {
    const nowMs = this.#clock.monotonicMs();
    let slowest = newest;
    let leastPace = Number.POSITIVE_INFINITY;
    for (const upload of this.#uploads) {
      const ageMs = nowMs - upload.sinceMs;
      const pace = upload.pieces.length / ageMs;
      if (ageMs <= PATIENCE_MS || pace >= leastPace) continue;
      leastPace = pace;
      slowest = upload;
    }
    return slowest;
  }
}
