/**
 * Compressed request bodies (RFC 9110, 8.4). Output size and concurrency are bounded, so that a decompression bomb
 * exhausts neither memory nor the thread pool that writes the log.
 */

import type { IncomingHttpHeaders } from "node:http";
import { brotliDecompress, gunzip, inflate, inflateRaw } from "node:zlib";
import { systemCode } from "../../../common/errors.js";
import { JangadaError } from "../../errors.js";

/** The value of `Accept-Encoding` in responses. */
export const ACCEPTED_CODINGS = "gzip, deflate, br";

/** A `node:zlib` function; with `info` it also reports how much input it consumed. */
type Unpack = (
  packed: Buffer,
  options: { readonly info: true; readonly maxOutputLength: number; readonly chunkSize: number },
  done: (error: Error | null, result: unknown) => void,
) => void;

/** Some clients leave out the two bytes that `deflate` begins with (RFC 9110, 8.4.1.2). */
const inflateAny: Unpack = (packed, options, done) => {
  const [first = 0] = packed;
  (((first & 0x0f) === 8 ? inflate : inflateRaw) as Unpack)(packed, options, done);
};

export type Coding = "gzip" | "deflate" | "br";
const UNPACK: Readonly<Record<Coding, Unpack>> = {
  gzip: gunzip as Unpack,
  deflate: inflateAny,
  br: brotliDecompress as Unpack,
};

/** An unsupported coding; the response lists the supported ones (RFC 7694, 3). */
export class UnknownCoding extends JangadaError {
  constructor() {
    super("unsupported_media_type", `Content-Encoding is one of ${ACCEPTED_CODINGS}, or left out`);
  }
}

/** How a body is packed; `null` when it is not. Throws `UnknownCoding`. */
export function codingOf({ "content-encoding": written }: IncomingHttpHeaders): Coding | null {
  if (written === undefined) return null;
  const name = written
    .trim()
    .toLowerCase()
    .replace(/^x-gzip$/, "gzip");
  if (name === "" || name === "identity") return null;
  if (name === "gzip" || name === "deflate" || name === "br") return name;
  throw new UnknownCoding();
}

/** Bodies that are unpacked at the same time. */
const AT_ONCE_MAX = 4;
/** Bytes that are unpacked in one piece of work. */
const CHUNK_BYTES = 64 * 1024;

export class Unpacker {
  #underWay = 0;
  readonly #waiting: (() => void)[] = [];

  /** Rejects with `payload_too_large` beyond `bytesMax`, and with `invalid_request` for corrupt or truncated data. */
  async unpack(packed: Buffer, coding: Coding, bytesMax: number): Promise<Buffer> {
    if (this.#underWay < AT_ONCE_MAX) this.#underWay += 1;
    else await new Promise<void>((resolve) => this.#waiting.push(resolve));
    try {
      return await unpacked(packed, coding, bytesMax);
    } finally {
      // The slot passes directly to the next waiting body.
      const next = this.#waiting.shift();
      if (next === undefined) this.#underWay -= 1;
      else next();
    }
  }
}

function unpacked(packed: Buffer, coding: Coding, bytesMax: number): Promise<Buffer> {
  const options = { info: true, maxOutputLength: bytesMax, chunkSize: CHUNK_BYTES } as const;
  return new Promise((resolve, reject) => {
    UNPACK[coding](packed, options, (error, result) => {
      if (error === null) {
        const { buffer, engine } = result as { buffer: Buffer; engine: { bytesWritten: number } };
        if (engine.bytesWritten === packed.length) resolve(buffer);
        else reject(invalid(`the body goes on behind the end of its ${coding} data`));
      } else if (systemCode(error) === "ERR_BUFFER_TOO_LARGE") {
        reject(new JangadaError("payload_too_large"));
      } else if (systemCode(error) === "Z_BUF_ERROR") {
        reject(invalid(`the ${coding} data of the body is cut off`));
      } else {
        reject(invalid(`the body is not ${coding} data, as Content-Encoding has it`));
      }
    });
  });
}

const invalid = (detail: string): JangadaError => new JangadaError("invalid_request", detail);
