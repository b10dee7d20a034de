/**
 * A file to which the fuzzing process writes each input before running it. If the process hangs or crashes, even by a signal, its
 * parent reads the input from there.
 */
import { closeSync, openSync, readFileSync, readSync, writeSync } from "node:fs";

/** The header holds the number of inputs tried, including this one, and the input's length. The input follows. */
const HEAD_BYTES = 8;
/** A longer input is truncated to this size. */
const INPUT_MAX_BYTES = 1024 * 1024;

export class Slate {
  readonly path: string;
  readonly #fd: number;
  readonly #record = Buffer.alloc(HEAD_BYTES + INPUT_MAX_BYTES);
  #tried = 0;

  /** Creates or empties the file. The process that writes to it opens the same path with `Slate.on`. */
  constructor(path: string, flags = "w+") {
    this.path = path;
    this.#fd = openSync(path, flags);
  }

  /** Opens an existing file for writing, while another process reads it. */
  static on(path: string): Slate {
    return new Slate(path, "r+");
  }

  write(input: Uint8Array): void {
    this.#tried += 1;
    const length = Math.min(input.length, INPUT_MAX_BYTES);
    this.#record.writeUInt32LE(this.#tried, 0);
    this.#record.writeUInt32LE(length, 4);
    this.#record.set(input.subarray(0, length), HEAD_BYTES);
    writeSync(this.#fd, this.#record, 0, HEAD_BYTES + length, 0);
  }

  /** The number of inputs written so far. */
  tried(): number {
    const head = Buffer.alloc(HEAD_BYTES);
    return readSync(this.#fd, head, 0, HEAD_BYTES, 0) < HEAD_BYTES ? 0 : head.readUInt32LE(0);
  }

  /** Returns the last input. Call it only after the writer has stopped. */
  read(): { readonly input: Buffer; readonly tried: number } {
    const record = readFileSync(this.path);
    if (record.length < HEAD_BYTES) return { input: Buffer.alloc(0), tried: 0 };
    const input = record.subarray(HEAD_BYTES, HEAD_BYTES + record.readUInt32LE(4));
    return { input, tried: record.readUInt32LE(0) };
  }

  close(): void {
    closeSync(this.#fd);
  }
}
