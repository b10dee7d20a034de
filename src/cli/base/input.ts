/** Reads standard input or a file for `jangada pub`: as one payload, or as batches of lines. */
import { createReadStream, fstatSync, openSync } from "node:fs";
import { asError } from "../../../common/errors.ts";
import { ClientFailure } from "./failure.ts";

/** An open file or standard input from which payloads are read. */
export interface Input {
  readonly bytes: AsyncIterable<Uint8Array>;
  /** The size of the input in bytes, or `null` for a pipe or a terminal. */
  readonly length: number | null;
}

/**
 * Opens a file, or standard input if `path` is undefined. Throws `ClientFailure` with the code `input_failed`
 * if the file cannot be read.
 */
export function openInput(path: string | undefined): Input {
  const descriptor = path === undefined ? process.stdin.fd : opened(path);
  const found = fstatSync(descriptor);
  return {
    bytes: path === undefined ? process.stdin : createReadStream(path, { fd: descriptor }),
    length: found.isFile() ? found.size : null,
  };
}

function opened(path: string): number {
  try {
    const descriptor = openSync(path, "r");
    if (!fstatSync(descriptor).isDirectory()) return descriptor;
  } catch (error) {
    throw new ClientFailure("input_failed", `${path} cannot be read: ${asError(error).message}`);
  }
  throw new ClientFailure("input_failed", `${path} is a directory`);
}

/** A batch of input lines, concatenated to form the body of one request. */
export interface LineBatch {
  readonly body: Uint8Array;
  readonly lines: number;
  /** The number of input bytes consumed since the previous batch, including blank and skipped lines. */
  readonly inputBytes: number;
}

/** The limits that determine how input lines are split into batches. */
export interface BatchLimits {
  readonly linesMax: number;
  /** The maximum size of a batch. A line that is longer than this is sent in a batch of its own. */
  readonly bytesMax: number;
  /** The maximum size of one line. A longer line is an error. */
  readonly lineBytesMax: number;
  /**
   * How long the input may be idle before a partial batch is sent. With `null`, a batch is sent only when it
   * is full or the input ends.
   */
  readonly idleMs: number | null;
  /** The number of non-blank lines to skip at the start of the input. The default is 0. */
  readonly linesSkipped?: number;
}

const LINE_FEED = 0x0a;

/**
 * Reads a whole stream into one buffer. Throws `ClientFailure` with the code `payload_too_large` if it
 * exceeds `bytesMax`.
 */
export async function readAll(
  input: AsyncIterable<Uint8Array>,
  bytesMax: number,
  refusal = tooLarge,
): Promise<Uint8Array> {
  const chunks: Uint8Array[] = [];
  let bytes = 0;
  for await (const chunk of input) {
    bytes += chunk.length;
    if (bytes > bytesMax) throw refusal(bytesMax);
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

function tooLarge(bytesMax: number): ClientFailure {
  return new ClientFailure("payload_too_large", `no node takes more than ${bytesMax} bytes at once`);
}

/** Splits input chunks into lines and collects them in batches. Blank lines are skipped. */
class LineGatherer {
  readonly #limits: BatchLimits;
  #partial: Uint8Array[] = [];
  #partialBytes = 0;
  #lines: Uint8Array[] = [];
  #bytes = 0;
  #inputBytes = 0;
  #linesToSkip: number;

  constructor(limits: BatchLimits) {
    this.#limits = limits;
    this.#linesToSkip = limits.linesSkipped ?? 0;
  }

  get hasLines(): boolean {
    return this.#lines.length > 0;
  }

  /** Consumes a chunk of input, and yields each batch that becomes full. */
  *take(chunk: Uint8Array): Generator<LineBatch> {
    let start = 0;
    for (let end = chunk.indexOf(LINE_FEED); end !== -1; end = chunk.indexOf(LINE_FEED, start)) {
      this.#keepPartial(chunk.subarray(start, end + 1));
      start = end + 1;
      yield* this.#endLine();
    }
    if (start < chunk.length) this.#keepPartial(chunk.subarray(start));
  }

  /** Yields the remaining batches at the end of the input, including a last line without a line feed. */
  *end(): Generator<LineBatch> {
    if (this.#partialBytes > 0) {
      this.#keepPartial(Uint8Array.of(LINE_FEED));
      yield* this.#endLine();
    }
    if (this.hasLines) yield this.flush();
  }

  /** Returns the collected lines as a batch, and starts a new batch. */
  flush(): LineBatch {
    const batch = {
      body: Buffer.concat(this.#lines),
      lines: this.#lines.length,
      inputBytes: this.#inputBytes,
    };
    this.#lines = [];
    this.#bytes = 0;
    this.#inputBytes = 0;
    return batch;
  }

  #keepPartial(bytes: Uint8Array): void {
    this.#partialBytes += bytes.length;
    if (this.#partialBytes > this.#limits.lineBytesMax) throw tooLarge(this.#limits.lineBytesMax);
    this.#partial.push(bytes);
  }

  *#endLine(): Generator<LineBatch> {
    const line = Buffer.concat(this.#partial);
    this.#partial = [];
    this.#partialBytes = 0;
    const isBlank = line.toString("latin1").trim() === "";
    if (isBlank || this.#linesToSkip > 0) {
      if (!isBlank) this.#linesToSkip -= 1;
      this.#inputBytes += line.length;
      return;
    }
    if (this.hasLines && this.#bytes + line.length > this.#limits.bytesMax) yield this.flush();
    this.#inputBytes += line.length;
    this.#lines.push(line);
    this.#bytes += line.length;
    if (this.#lines.length >= this.#limits.linesMax) yield this.flush();
  }
}

const IDLE = Symbol("idle");

/**
 * Yields the lines of a stream in batches, in order. Applies backpressure: the stream is read only as fast as
 * batches are consumed. Throws `ClientFailure` with the code `payload_too_large` for a line longer than
 * `lineBytesMax`.
 */
export async function* lineBatches(
  input: AsyncIterable<Uint8Array>,
  limits: BatchLimits,
): AsyncGenerator<LineBatch> {
  const chunks = input[Symbol.asyncIterator]();
  const gatherer = new LineGatherer(limits);
  let next = chunks.next();
  for (;;) {
    const idleMs = gatherer.hasLines ? limits.idleMs : null;
    const chunk = idleMs === null ? await next : await orIdle(next, idleMs);
    if (chunk === IDLE) {
      yield gatherer.flush();
      continue;
    }
    if (chunk.done === true) break;
    next = chunks.next();
    // Prevent an unhandled rejection while the next chunk is read ahead. The loop awaits `next` in its
    // following iteration, and throws any read error there.
    next.catch(() => undefined);
    yield* gatherer.take(chunk.value);
  }
  yield* gatherer.end();
}

async function orIdle<Value>(value: Promise<Value>, idleMs: number): Promise<Value | typeof IDLE> {
  let timer: NodeJS.Timeout | undefined;
  const idle = new Promise<typeof IDLE>((resolve) => {
    timer = setTimeout(resolve, idleMs, IDLE);
  });
  try {
    return await Promise.race([value, idle]);
  } finally {
    clearTimeout(timer);
  }
}
