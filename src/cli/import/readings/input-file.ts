/** Opens the file to import, decompresses it if it is gzipped, and decodes its text. */
import { closeSync, createReadStream, fstatSync, openSync, read, statSync } from "node:fs";
import { pipeline, Readable } from "node:stream";
import { promisify, TextDecoder } from "node:util";
import { createGunzip } from "node:zlib";
import { asError } from "../../../../common/errors.js";
import { ConfigError } from "../../../base/errors.js";
import { ClientFailure } from "../../base/failure.js";
import type { SourceFile } from "./source.js";
import { TemporaryFile } from "./temporary-file.js";

const CHUNK_BYTES = 16 * 1_024;
const GZIP_SIGNATURE = "1f8b";
/** The first bytes of ZIP archives (which include .xlsx and .ods files) and of .xls files. */
const ARCHIVE_SIGNATURES: readonly string[] = ["504b0304", "d0cf11e0"];
const readAt = promisify(read);

export class InputFile implements SourceFile {
  encoding = "utf-8";
  /** The part of the file that the current pass has read, from 0 to 1. */
  fraction = 0;
  readonly #descriptor: number;
  /** The size when the file was opened. All passes stop there, even if a logger still appends to the file. */
  readonly #size: number;

  private constructor(descriptor: number) {
    this.#descriptor = descriptor;
    this.#size = fstatSync(descriptor).size;
  }

  /** Opens `path`, or standard input for `-`. The encoding is detected unless it is given. */
  static async open(path: string, encoding: string | undefined): Promise<InputFile> {
    const named = encoding === undefined ? undefined : encodingNamed(encoding);
    let file: InputFile | undefined;
    try {
      file = new InputFile(await seekable(path));
      file.encoding = named ?? (await file.#detectEncoding());
      return file;
    } catch (error) {
      file?.close();
      throw inputFailure(error, path);
    }
  }

  async *chunks(): AsyncGenerator<Buffer> {
    const decoder = new TextDecoder(this.encoding);
    try {
      for await (const bytes of this.#content()) yield Buffer.from(decoder.decode(bytes, { stream: true }));
    } catch (error) {
      throw inputFailure(error, "the file");
    }
    yield Buffer.from(decoder.decode());
  }

  close(): void {
    closeSync(this.#descriptor);
  }

  /** Detects the encoding. It reads the whole file, because the first accented letter may come late. */
  async #detectEncoding(): Promise<string> {
    const utf8 = new TextDecoder("utf-8", { fatal: true });
    let isFirst = true;
    for await (const bytes of this.#content()) {
      const evident = isFirst ? encodingOfStart(bytes) : undefined;
      if (evident !== undefined) return evident;
      isFirst = false;
      try {
        utf8.decode(bytes, { stream: true });
      } catch {
        return "windows-1252";
      }
    }
    return "utf-8";
  }

  async *#content(): AsyncGenerator<Buffer> {
    const { buffer } = await readAt(this.#descriptor, Buffer.alloc(4), 0, 4, 0);
    const signature = buffer.toString("hex");
    if (ARCHIVE_SIGNATURES.includes(signature))
      throw new ConfigError("the file is a spreadsheet or a ZIP archive: save it as CSV, or unpack it");
    if (!signature.startsWith(GZIP_SIGNATURE)) return yield* this.#stored();
    // The callback can ignore errors, because iterating over the last stream throws them.
    yield* pipeline(Readable.from(this.#stored()), createGunzip(), () => undefined);
  }

  async *#stored(): AsyncGenerator<Buffer> {
    for (let position = 0; position < this.#size;) {
      const bytes = Buffer.allocUnsafe(Math.min(CHUNK_BYTES, this.#size - position));
      const { bytesRead } = await readAt(this.#descriptor, bytes, 0, bytes.length, position);
      if (bytesRead === 0) throw new Error("it was truncated during the import");
      position += bytesRead;
      this.fraction = position / this.#size;
      yield bytes.subarray(0, bytesRead);
    }
  }
}

/** Returns a file descriptor that can be read repeatedly. A pipe is copied to a temporary file for that. */
async function seekable(path: string): Promise<number> {
  if (path !== "-" && statSync(path).isFile()) return openSync(path, "r");
  const copy = new TemporaryFile();
  try {
    for await (const bytes of path === "-" ? process.stdin : createReadStream(path)) copy.append(bytes);
    return copy.descriptor;
  } catch (error) {
    copy.close();
    throw error;
  }
}

/** Recognizes a byte order mark, or the zero bytes that ASCII characters have in UTF-16. */
function encodingOfStart(bytes: Buffer): string | undefined {
  const start = bytes.toString("hex", 0, 4);
  if (start === "fffe0000" || start === "0000feff")
    throw new ConfigError("the file's encoding is UTF-32: save it as UTF-8");
  if (/^(?:fffe|..00..00)/.test(start)) return "utf-16le";
  if (/^(?:feff|00..00)/.test(start)) return "utf-16be";
  return start.startsWith("efbbbf") ? "utf-8" : undefined;
}

function encodingNamed(name: string): string {
  try {
    return new TextDecoder(name).encoding;
  } catch {
    throw new ConfigError(`flag --encoding: ${name} is unknown; use a name such as utf-8 or windows-1250`);
  }
}

function inputFailure(error: unknown, name: string): Error {
  if (error instanceof ConfigError || error instanceof ClientFailure) return error;
  return new ClientFailure("input_failed", `${name} cannot be read: ${asError(error).message}`);
}
