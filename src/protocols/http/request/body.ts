/**
 * Reads request bodies. Most arrive in one chunk and are passed on without a copy. An oversized body is
 * rejected as early as possible. All incomplete bodies share one memory budget. As it fills, large uploads
 * take turns (upload-queue.ts), and if it still runs out, the slowest upload is dropped.
 *
 * Compressed bodies (RFC 9110, 8.4) are decompressed with bounded output and concurrency, so that a
 * decompression bomb exhausts neither memory nor the thread pool that writes the log.
 */

import type { IncomingHttpHeaders, IncomingMessage, ServerResponse } from "node:http";
import { brotliDecompress, gunzip, inflate, inflateRaw } from "node:zlib";
import { systemCode } from "../../../../common/errors.js";
import { FairQueue } from "../../../../common/fair-queue.js";
import { invalid, JangadaError } from "../../../base/errors.js";
import type { BufferPool } from "../../../base/limits/buffer-pool.js";
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import { UNPAUSED_BYTES_MAX, Upload, UploadQueue } from "../../upload-queue.js";

/** Receives a complete request body. The bytes are valid only during the call, so copy them to keep them. */
export type BodyTaken = (body: Buffer) => void;
export type BodyRefused = (reason: unknown) => void;

/** The age after which an unfinished upload counts as slow, and may be dropped to free memory for others. */
const SLOW_AFTER_MS = 10_000;

const EMPTY = Buffer.alloc(0);

/**
 * Returns the request's `Content-Length`, or `undefined` if the body is chunked or absent. Node has already
 * checked that it is a number.
 */
export function announcedLength(request: IncomingMessage): number | undefined {
  const header = request.headers["content-length"];
  return header === undefined ? undefined : Number(header);
}

/** Whether a body may be paused or decompressed, so that a pipelined request behind it could complete first. */
export function mayBeOvertaken({ headers }: IncomingMessage, length: number): boolean {
  return (
    length > UNPAUSED_BYTES_MAX ||
    headers["transfer-encoding"] !== undefined ||
    headers["content-encoding"] !== undefined
  );
}

/** Whether the client waits for 100 Continue before it sends its body (RFC 9110, 10.1.1: not in HTTP/1.0). */
export function expectsContinue(request: IncomingMessage): boolean {
  return (
    request.headers.expect !== undefined && (request.httpVersionMinor > 0 || request.httpVersionMajor > 1)
  );
}

/** Sends 100 Continue to a client that expects it, unless the announced body exceeds `bytesMax`. */
export function sendContinue(request: IncomingMessage, response: ServerResponse, bytesMax: number): void {
  if (expectsContinue(request) && (announcedLength(request) ?? 0) <= bytesMax) response.writeContinue();
}

/**
 * Body chunks smaller than this are copied into a shared buffer. Otherwise a body sent in one-byte chunks
 * would use a hundred times its size in memory.
 */
const PIECE_BYTES = 16 * 1024;

/**
 * Accumulates the chunks of a request body. Large chunks are kept without copying, and small ones are merged.
 */
class Pieces {
  readonly #whole: Buffer[] = [];
  #small = EMPTY;
  #smallBytes = 0;
  #wholeBytes = 0;

  get length(): number {
    return this.#wholeBytes + this.#smallBytes;
  }

  /** The number of bytes allocated for the body, including unused buffer capacity. */
  get bytesHeld(): number {
    return this.#wholeBytes + this.#small.length;
  }

  add(piece: Buffer): void {
    if (piece.length >= PIECE_BYTES) {
      this.#close();
      this.#keep(piece);
      return;
    }
    if (this.#smallBytes + piece.length > this.#small.length) this.#grow(piece.length);
    piece.copy(this.#small, this.#smallBytes);
    this.#smallBytes += piece.length;
  }

  joined(): Buffer {
    this.#close();
    return Buffer.concat(this.#whole, this.#wholeBytes);
  }

  /**
   * Enlarges the buffer that collects a request body's small chunks, so that `bytes` more fit. It doubles
   * each time. Once it holds `PIECE_BYTES`, it is set aside and a new buffer is started.
   */
  #grow(bytes: number): void {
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

/** A request body that is still being received. */
interface Incomplete {
  readonly pieces: Pieces;
  readonly sinceMs: number;
  /** Stops reading this request body and rejects the request, in order to free the body's memory. */
  readonly giveUp: () => void;
}

export class BodyReader {
  readonly #clock: Pick<Clock, "monotonicMs">;
  readonly #pool: BufferPool;
  readonly #limitBytes: () => number;
  readonly #queue: UploadQueue;
  readonly #decompressions = new FairQueue(AT_ONCE_MAX);
  readonly #uploads = new Set<Incomplete>();
  #bytesUnderWay = 0;
  #bytesHeld = 0;
  readonly #heldByUser = new Map<string, number>();
  readonly #reservations = new WeakMap<ServerResponse, { readonly user: string; readonly bytes: number }>();

  constructor(clock: Clock, pool: BufferPool) {
    this.#clock = clock;
    this.#pool = pool;
    this.#limitBytes = pool.join(() => this.#bytesUnderWay + this.#bytesHeld);
    this.#queue = new UploadQueue(clock, () => this.#limitBytes() - this.#bytesUnderWay);
  }

  /** The total size of the request bodies that are still being received or decompressed. */
  get bytesUnderWay(): number {
    return this.#bytesUnderWay;
  }

  /**
   * Reads and decompresses the body, then calls `taken`. Calls `refused` with `payload_too_large`,
   * `overloaded` or a decompression error, and neither if the client disconnects. Throws `UnknownCoding`.
   */
  read(
    request: IncomingMessage,
    user: string,
    bytesMax: number,
    taken: BodyTaken,
    refused: BodyRefused,
  ): void {
    // Stop if the client disconnected during authentication, because no further event would clean up the
    // upload.
    if (request.destroyed) return;
    const coding = codingOf(request.headers);
    const length = announcedLength(request);
    if (length !== undefined && length > bytesMax) {
      refused(new JangadaError("payload_too_large"));
      return;
    }
    const refusal = this.#pool.refusalOf(length ?? 0, this.#bytesUnderWay + this.#bytesHeld);
    if (refusal !== null) {
      refused(refusal);
      return;
    }
    if (length === 0 || (length === undefined && request.headers["transfer-encoding"] === undefined)) {
      request.resume();
      taken(EMPTY);
      return;
    }
    const whole =
      coding === null
        ? taken
        : (body: Buffer) => this.#decompress(body, { coding, bytesMax, taken, refused });
    if (length === undefined) {
      // The body has no `Content-Length`, so collect its chunks until it ends. The code below cannot be used:
      // it does nothing until the first `data` event, which an empty chunked body never emits.
      this.#readOn(request, user, EMPTY, bytesMax, whole, refused);
      return;
    }
    // Handle only the first chunk here. A flag is faster than `request.once`, which wraps the listener and
    // later removes it.
    let isFirst = true;
    request.on("data", (first: Buffer) => {
      if (!isFirst) return;
      isFirst = false;
      if (first.length === length) whole(first);
      else this.#readOn(request, user, first, bytesMax, whole, refused);
    });
  }

  /**
   * Counts a fully received request body of size `bytes` against the memory limit for bodies, until
   * `response` closes. Returns false, counting nothing, if it does not fit.
   */
  reserve(user: string, response: ServerResponse, bytes: number): boolean {
    // One user's request bodies, including this one, may total at most as much memory as is still free. A
    // user who sends many bodies is thus stopped at about half of the limit, which leaves space for other
    // users. A single body may exceed the limit, because its route has a limit of its own.
    const freeBytes = this.#bytesHeld === 0 ? bytes : this.#pool.bytesMax / 2 - this.#bytesHeld;
    // Also refuse if the client has already disconnected. The reservation is released by the response's
    // `close` event, which will not fire again, so it would leak.
    if ((this.#heldByUser.get(user) ?? 0) + bytes > freeBytes || response.destroyed) return false;
    this.#countHeld(user, bytes);
    this.#reservations.set(response, { user, bytes });
    response.once("close", () => this.release(response));
    return true;
  }

  /**
   * Counts a complete body that waits for its turn to write, until the returned function is called. Returns `null` if
   * the memory for bodies is full.
   */
  hold(user: string, bytes: number): Cancel | null {
    if (this.#bytesUnderWay > 0 && this.#bytesUnderWay + bytes > this.#limitBytes()) return null;
    const upload = new Upload(user, { pause: () => undefined, resume: () => undefined });
    this.#bytesUnderWay += bytes;
    if (bytes > UNPAUSED_BYTES_MAX) this.#queue.received(upload, bytes, 0);
    return () => {
      this.#bytesUnderWay -= bytes;
      this.#queue.ended(upload);
    };
  }

  /** Stops counting a request's body. A route whose response stays open calls this once it has begun. */
  release(response: ServerResponse): void {
    const reservation = this.#reservations.get(response);
    this.#reservations.delete(response);
    if (reservation !== undefined) this.#countHeld(reservation.user, -reservation.bytes);
  }

  #countHeld(user: string, bytes: number): void {
    this.#bytesHeld += bytes;
    const held = (this.#heldByUser.get(user) ?? 0) + bytes;
    if (held === 0) this.#heldByUser.delete(user);
    else this.#heldByUser.set(user, held);
  }

  #decompress(
    body: Buffer,
    how: { readonly coding: Coding; readonly bytesMax: number; taken: BodyTaken; refused: BodyRefused },
  ): void {
    const compressed = Buffer.from(body);
    this.#bytesUnderWay += compressed.length;
    this.#decompressions
      .run("", () => decompress(compressed, how.coding, how.bytesMax))
      .finally(() => {
        this.#bytesUnderWay -= compressed.length;
      })
      .then(how.taken, how.refused);
  }

  #readOn(
    request: IncomingMessage,
    user: string,
    first: Buffer,
    bytesMax: number,
    taken: BodyTaken,
    refused: BodyRefused,
  ): void {
    const pieces = new Pieces();
    const length = announcedLength(request);
    const queued = new Upload(user, request);
    let counted = 0;
    const settle = (): void => {
      this.#uploads.delete(upload);
      this.#bytesUnderWay -= counted;
      request.off("data", take).off("end", end).off("close", settle);
      this.#queue.ended(queued);
    };
    const giveUp = (): void => {
      settle();
      refused(
        new JangadaError(
          "overloaded",
          "too many request bodies are being uploaded at once, and this one is the slowest",
        ),
      );
    };
    const take = (chunk: Buffer): void => {
      pieces.add(chunk);
      this.#bytesUnderWay += pieces.bytesHeld - counted;
      counted = pieces.bytesHeld;
      if (pieces.length > bytesMax) {
        settle();
        refused(new JangadaError("payload_too_large"));
        return;
      }
      // A single body may exceed the total, because its route has a limit of its own.
      if (this.#bytesUnderWay > Math.max(this.#limitBytes(), counted)) this.#slowest(upload).giveUp();
      if ((length ?? pieces.length) > UNPAUSED_BYTES_MAX && this.#uploads.has(upload))
        this.#queue.received(queued, counted, (length ?? bytesMax) - pieces.length);
    };
    const end = (): void => {
      settle();
      taken(pieces.joined());
    };
    const upload: Incomplete = { pieces, sinceMs: this.#clock.monotonicMs(), giveUp };
    this.#uploads.add(upload);
    request.on("data", take).once("end", end).once("close", settle);
    take(first);
  }

  /**
   * Chooses the upload to drop when memory runs out: the slowest one older than `SLOW_AFTER_MS`, or else
   * `newest`.
   */
  #slowest(newest: Incomplete): Incomplete {
    const nowMs = this.#clock.monotonicMs();
    let slowest = newest;
    let lowestRate = Number.POSITIVE_INFINITY;
    for (const upload of this.#uploads) {
      const ageMs = nowMs - upload.sinceMs;
      const rate = upload.pieces.length / ageMs;
      if (ageMs <= SLOW_AFTER_MS || rate >= lowestRate) continue;
      lowestRate = rate;
      slowest = upload;
    }
    return slowest;
  }
}

/**
 * The compression formats that the server accepts for request bodies. Responses advertise them in
 * `Accept-Encoding`.
 */
export const ACCEPTED_CODINGS = "gzip, deflate, br";

/**
 * A `node:zlib` decompression function. With the `info` option, it also reports how much input it consumed.
 */
type Decompress = (
  compressed: Buffer,
  options: { readonly info: true; readonly maxOutputLength: number; readonly chunkSize: number },
  done: (error: Error | null, result: unknown) => void,
) => void;

/**
 * Decompresses a `deflate` body with or without the two-byte zlib header, which some clients omit (RFC 9110,
 * 8.4.1.2).
 */
const inflateAny: Decompress = (compressed, options, done) => {
  const [first = 0] = compressed;
  (((first & 0x0f) === 8 ? inflate : inflateRaw) as Decompress)(compressed, options, done);
};

type Coding = "gzip" | "deflate" | "br";
const DECOMPRESSORS: Readonly<Record<Coding, Decompress>> = {
  gzip: gunzip as Decompress,
  deflate: inflateAny,
  br: brotliDecompress as Decompress,
};

/**
 * The error for an unsupported `Content-Encoding`. Its response lists the supported encodings (RFC 7694, 3).
 */
export class UnknownCoding extends JangadaError {
  constructor() {
    super("unsupported_media_type", `Content-Encoding is one of ${ACCEPTED_CODINGS}, or left out`);
  }
}

/**
 * Returns the body's compression format from `Content-Encoding`, or `null` if it is uncompressed. Throws
 * `UnknownCoding` for an unsupported format.
 */
function codingOf({ "content-encoding": written }: IncomingHttpHeaders): Coding | null {
  if (written === undefined) return null;
  const name = written
    .trim()
    .toLowerCase()
    .replace(/^x-gzip$/, "gzip");
  if (name === "" || name === "identity") return null;
  if (name === "gzip" || name === "deflate" || name === "br") return name;
  throw new UnknownCoding();
}

/** The maximum number of request bodies that are decompressed concurrently. */
const AT_ONCE_MAX = 4;
/** The number of output bytes that zlib produces in one thread pool task. */
const CHUNK_BYTES = 64 * 1024;

/**
 * Decompresses a request body. Rejects with `payload_too_large` if the output exceeds `bytesMax`, and with
 * `invalid_request` for corrupt or truncated data.
 */
function decompress(compressed: Buffer, coding: Coding, bytesMax: number): Promise<Buffer> {
  const options = { info: true, maxOutputLength: bytesMax, chunkSize: CHUNK_BYTES } as const;
  return new Promise((resolve, reject) => {
    DECOMPRESSORS[coding](compressed, options, (error, result) => {
      if (error === null) {
        const { buffer, engine } = result as { buffer: Buffer; engine: { bytesWritten: number } };
        if (engine.bytesWritten === compressed.length) resolve(buffer);
        else reject(invalid(`the body continues after the end of its ${coding} data`));
      } else if (systemCode(error) === "ERR_BUFFER_TOO_LARGE") {
        reject(new JangadaError("payload_too_large"));
      } else if (systemCode(error) === "Z_BUF_ERROR") {
        reject(invalid(`the ${coding} data of the body is cut off`));
      } else {
        reject(invalid(`the body is not ${coding} data, although Content-Encoding says so`));
      }
    });
  });
}
