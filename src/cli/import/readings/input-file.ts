/** Opens the file to import, decompresses it if it is gzipped, and decodes its text. */
import { closeSync, createReadStream, fstatSync, openSync, read, statSync } from "node:fs";
import { pipeline, Readable } from "node:stream";
import { promisify } from "node:util";
import { createGunzip } from "node:zlib";
import { asError } from "../../../../common/errors.ts";
import { ConfigError } from "../../../base/errors.ts";
import { FileDecoder, markedEncoding, strictDecoder } from "../../../config/encoding.ts";
import { ClientFailure } from "../../base/failure.ts";
import type { SourceFile } from "./source.ts";
import { TemporaryFile } from "./temporary-file.ts";

const CHUNK_BYTES = 16 * 1_024;
const GZIP_SIGNATURE = "1f8b";
/** The first bytes of ZIP archives (which include .xlsx and .ods files) and of .xls files. */
const ARCHIVE_SIGNATURES: readonly string[] = ["504b0304", "d0cf11e0"];
const ENCODING_ADVICE = "or pass its encoding, as in --encoding windows-1252";
const readAt = promisify(read);

export class InputFile implements SourceFile {
  /** The encoding in which the file is read. */
  encoding = "utf-8";
  /** The part of the file that the current pass has read, from 0 to 1. */
  fraction = 0;
  readonly #name: string;
  readonly #descriptor: number;
  /** The size when the file was opened. All passes stop there, even if a logger still appends to the file. */
  readonly #size: number;

  private constructor(name: string, descriptor: number) {
    this.#name = name;
    this.#descriptor = descriptor;
    this.#size = fstatSync(descriptor).size;
  }

  /** Opens `path`, or standard input for `-`. `encoding` applies if the file has no byte order mark. */
  static async open(path: string, encoding = "utf-8"): Promise<InputFile> {
    const named = encodingNamed(encoding);
    const name = path === "-" ? "standard input" : path;
    let file: InputFile | undefined;
    try {
      file = new InputFile(name, await seekable(path));
      file.encoding = markedEncoding(await file.#head()) ?? named;
      return file;
    } catch (error) {
      file?.close();
      throw inputFailure(error, name);
    }
  }

  async *chunks(): AsyncGenerator<Buffer> {
    const decoder = new FileDecoder(this.encoding, (fault) => new Error(`${fault}, ${ENCODING_ADVICE}`));
    try {
      for await (const bytes of this.#content()) yield Buffer.from(decoder.write(bytes));
      decoder.end();
    } catch (error) {
      throw inputFailure(error, this.#name);
    }
  }

  close(): void {
    closeSync(this.#descriptor);
  }

  async #head(): Promise<Buffer> {
    for await (const bytes of this.#content()) return bytes;
    return Buffer.alloc(0);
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

function encodingNamed(name: string): string {
  try {
    return strictDecoder(name).encoding;
  } catch {
    throw new ConfigError(`flag --encoding: ${name} is unknown; use a name such as utf-8 or windows-1250`);
  }
}

function inputFailure(error: unknown, name: string): Error {
  if (error instanceof ConfigError || error instanceof ClientFailure) return error;
  return new ClientFailure("input_failed", `${name} cannot be read: ${asError(error).message}`);
}
