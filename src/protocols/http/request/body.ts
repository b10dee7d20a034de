/**
 * Reads request bodies. Most arrive in one chunk and are passed on without a copy. The others are collected by
 * upload.ts. An oversized body is rejected as early as possible.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import { FairQueue } from "../../../../common/fair-queue.ts";
import { JangadaError } from "../../../base/errors.ts";
import { SMALL_TRANSFER_BYTES } from "../../transfer-queue.ts";
import { codingOf } from "./body-coding.ts";
import { type BodyRefused, type BodyTaken, Upload, type UploadParts } from "./upload.ts";

/** The number of bodies that are decompressed at once. More would delay the log, which uses the same thread pool. */
const DECOMPRESSIONS_MAX = 4;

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
    length > SMALL_TRANSFER_BYTES ||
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

export class BodyReader {
  readonly #parts: UploadParts;
  readonly #uploads = new WeakMap<object, Upload>();

  constructor({ buffers, transfers, meters }: Omit<UploadParts, "decompressions">) {
    this.#parts = { buffers, transfers, meters, decompressions: new FairQueue(DECOMPRESSIONS_MAX) };
  }

  /**
   * Reads and decompresses the body, then calls `taken`. The memory for a large one stays reserved until `release`.
   * Calls `refused` with `payload_too_large`, `overloaded` or a decompression error, and neither if the client
   * disconnects. Throws `UnknownCoding`.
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
    if (length === 0 || (length === undefined && request.headers["transfer-encoding"] === undefined)) {
      request.resume();
      taken(EMPTY);
      return;
    }
    const collect = (first: Buffer): void => {
      const upload = new Upload(this.#parts, { request, user, length, coding, bytesMax, taken, refused });
      this.#uploads.set(request, upload);
      upload.begin(first);
    };
    // The code below cannot be used without a `Content-Length`. It does nothing until the first `data` event,
    // which an empty chunked body never emits.
    if (length === undefined) {
      collect(EMPTY);
      return;
    }
    // Handle only the first chunk here. A flag is faster than `request.once`, which wraps the listener and
    // later removes it.
    let isFirst = true;
    request.on("data", (first: Buffer) => {
      if (!isFirst) return;
      isFirst = false;
      if (first.length === length && length <= SMALL_TRANSFER_BYTES && coding === null) taken(first);
      else collect(first);
    });
  }

  /** Releases the memory that is reserved for a request's body, once that is no longer needed. */
  release(request: object): void {
    this.#uploads.get(request)?.release();
    this.#uploads.delete(request);
  }
}
