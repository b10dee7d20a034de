/**
 * Builds the bytes of a message batch, and frames them as one HTTP/1.1 chunk (RFC 9112, 7.1) that many event
 * streams can share. HTTP/1.0 and HTTP/2 have no chunked encoding, so their clients get a view of the same
 * buffer without the framing.
 */

const INITIAL_BYTES = 64 * 1024;
/**
 * The largest allocation that a `BatchBuffer` keeps for reuse. A larger one is freed by `reset`, so that one
 * big batch of messages does not occupy memory permanently.
 */
const KEPT_BYTES_MAX = 1024 * 1024;

/**
 * A reusable buffer for encoding one batch of messages. It is as fast as string concatenation for 100-byte
 * payloads, and ten times faster at 16 KiB.
 */
export class BatchBuffer {
  #bytes = Buffer.allocUnsafeSlow(INITIAL_BYTES);
  #length = 0;

  /** The number of bytes written since the last `reset`. */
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

  /** Appends text that must be pure ASCII. It is intended for short strings, such as ids and field names. */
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

  /** Appends text, encoded as UTF-8. */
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

/**
 * Event stream output that is encoded once and written to any number of clients. It is available both with
 * and without HTTP/1.1 chunk framing. Both buffers are empty if there is nothing to send.
 */
export interface SharedBytes {
  /** The data as one HTTP/1.1 chunk, including the size line and the trailing CRLF. */
  readonly framed: Buffer;
  /** The data without HTTP/1.1 chunk framing. */
  readonly bare: Buffer;
}

/**
 * The event stream output for when there is nothing to send. It has no HTTP chunk framing either, because a
 * chunk of length zero would end the response.
 */
export const EMPTY_SHARED_BYTES: SharedBytes = Object.freeze({
  framed: Buffer.alloc(0),
  bare: Buffer.alloc(0),
});

function frame(length: number, copyInto: (target: Buffer, at: number) => void): SharedBytes {
  if (length === 0) return EMPTY_SHARED_BYTES;
  const sizeLine = `${length.toString(16)}\r\n`;
  const framed = Buffer.allocUnsafe(sizeLine.length + length + 2);
  framed.write(sizeLine, 0, "latin1");
  copyInto(framed, sizeLine.length);
  framed.write("\r\n", sizeLine.length + length, "latin1");
  return { framed, bare: framed.subarray(sizeLine.length, sizeLine.length + length) };
}

/** Copies the writer's contents into one HTTP/1.1 chunk. */
export function chunkOfWritten(writer: BatchBuffer): SharedBytes {
  return frame(writer.length, (target, at) => writer.copyTo(target, at));
}

/** Joins buffers into one HTTP/1.1 chunk. */
export function chunkOfParts(parts: readonly Buffer[]): SharedBytes {
  const length = parts.reduce((sum, part) => sum + part.length, 0);
  return frame(length, (target, at) => parts.reduce((next, part) => next + part.copy(target, next), at));
}

/** Encodes text as one HTTP/1.1 chunk. */
export function chunkOf(text: string): SharedBytes {
  return chunkOfParts([Buffer.from(text, "utf8")]);
}

/** Frames text of `length` bytes as one HTTP/1.1 chunk for a single client. The text must not be empty. */
export function framedText(text: string, length: number): string {
  return `${length.toString(16)}\r\n${text}\r\n`;
}
