/** Decompresses request bodies (RFC 9110, 8.4). The output is bounded, so that a decompression bomb takes little memory. */
import type { IncomingHttpHeaders } from "node:http";
import { brotliDecompress, gunzip, inflate, inflateRaw } from "node:zlib";
import { systemCode } from "../../../../common/errors.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";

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

export type Coding = "gzip" | "deflate" | "br";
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

/** The number of output bytes that zlib produces in one thread pool task. */
const CHUNK_BYTES = 64 * 1024;

/**
 * Decompresses a request body. Rejects with `payload_too_large` if the output exceeds `bytesMax`, and with
 * `invalid_request` for corrupt or truncated data.
 */
export function decompress(compressed: Buffer, coding: Coding, bytesMax: number): Promise<Buffer> {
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
