/**
 * Builds the bytes of a batch and frames them as one HTTP/1.1 chunk (RFC 9112, 7.1) that all streams share. HTTP/1.0
 * has no chunks: such clients get a view of the same buffer without the framing.
 */

const INITIAL_BYTES = 64 * 1024;
/** A buffer that grew beyond this size is released at the next `reset`. */
const KEPT_BYTES_MAX = 1024 * 1024;

/** Gathers one batch in a reused buffer. As fast as joining strings for payloads of 100 bytes, ten times faster at 16 KiB. */
export class BatchBuffer {
  #bytes = Buffer.allocUnsafeSlow(INITIAL_BYTES);
  #length = 0;

  /** Bytes gathered since the last `reset`. */
  get length(): number {
    return this.#length;
  }

  reset(): void {
    this.#length = 0;
    if (this.#bytes.length > KEPT_BYTES_MAX) this.#bytes = Buffer.allocUnsafeSlow(INITIAL_BYTES);
  }

  byte(value: number): void {
    this.#ensure(1);
    this.#bytes[this.#length] = value;
    this.#length += 1;
  }

  /** Text of which every character is below U+0080. Meant for short text: ids, field names. */
  ascii(text: string): void {
    this.#ensure(text.length);
    const bytes = this.#bytes;
    let at = this.#length;
    for (let i = 0; i < text.length; i += 1) {
      bytes[at] = text.charCodeAt(i);
      at += 1;
    }
    this.#length = at;
  }

  /** Any text, as UTF-8. */
  utf8(text: string): void {
    this.#ensure(text.length * 3);
    this.#length += this.#bytes.write(text, this.#length, "utf8");
  }

  bytes(source: Uint8Array): void {
    this.#ensure(source.length);
    this.#bytes.set(source, this.#length);
    this.#length += source.length;
  }

  copyTo(target: Buffer, at: number): void {
    this.#bytes.copy(target, at, 0, this.#length);
  }

  #ensure(more: number): void {
    const needed = this.#length + more;
    if (needed <= this.#bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(Math.max(needed, this.#bytes.length * 2));
    this.#bytes.copy(grown, 0, 0, this.#length);
    this.#bytes = grown;
  }
}

/** Bytes that any number of responses may share. Both are empty when there is nothing to send. */
export interface SharedBytes {
  /** As one chunk, with its size line and its line end. */
  readonly framed: Buffer;
  /** Without framing. */
  readonly bare: Buffer;
}

/** Has no framing either, because an empty chunk would end the response. */
export const NO_BYTES: SharedBytes = Object.freeze({ framed: Buffer.alloc(0), bare: Buffer.alloc(0) });

function frame(length: number, copyInto: (target: Buffer, at: number) => void): SharedBytes {
  if (length === 0) return NO_BYTES;
  const sizeLine = `${length.toString(16)}\r\n`;
  const framed = Buffer.allocUnsafe(sizeLine.length + length + 2);
  framed.write(sizeLine, 0, "latin1");
  copyInto(framed, sizeLine.length);
  framed.write("\r\n", sizeLine.length + length, "latin1");
  return { framed, bare: framed.subarray(sizeLine.length, sizeLine.length + length) };
}

/** The writer's bytes as one chunk. */
export function chunkOfWritten(writer: BatchBuffer): SharedBytes {
  return frame(writer.length, (target, at) => writer.copyTo(target, at));
}

/** A text as one chunk. */
export function chunkOf(text: string): SharedBytes {
  const bytes = Buffer.from(text, "utf8");
  return frame(bytes.length, (target, at) => bytes.copy(target, at));
}
