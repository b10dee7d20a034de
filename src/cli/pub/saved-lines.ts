/**
 * Lines as editors and shells save them (byte-order mark, UTF-16, CR line ends), turned into UTF-8 with LF. Lines may also be binary, so
 * bytes change only where the start of the input shows such a text. The result does not depend on how the input is cut into chunks.
 */
import { isUtf8 } from "node:buffer";
import { limits } from "../../base/limits/limits.js";
import { type Encoding, markedEncoding } from "../../config/encoding.js";
import { ClientFailure } from "../base/failure.js";
import type { Input } from "../base/input.js";

type Chunks = AsyncIterable<Uint8Array>;

const TAB = 0x09;
const LF = 0x0a;
const CR = 0x0d;
const SPACE = 0x20;
const UTF8_MARK_BYTES = 3;
/** The most that is read to find the first line end. */
const HEAD_BYTES_MAX = limits.payloadBytesMax;

/** The converted input; its length is estimated from the part read so far. Reading throws `ClientFailure` `input_failed` for broken UTF-16. */
export function plainLines(input: Input): Input {
  const bytes = { read: 0, given: 0 };
  async function* counted(chunks: Chunks, side: keyof typeof bytes): Chunks {
    for await (const chunk of chunks) {
      bytes[side] += chunk.length;
      yield chunk;
    }
  }
  return {
    bytes: counted(withLineFeeds(asUtf8(counted(input.bytes, "read"))), "given"),
    get length() {
      return input.length === null || bytes.read === 0 ? null : (input.length * bytes.given) / bytes.read;
    },
  };
}

/** Unmarked UTF-16 is often valid UTF-8, but full of zero bytes. */
export function isUtf8Text(bytes: Uint8Array): boolean {
  return isUtf8(bytes) && !bytes.includes(0);
}

/** The same bytes, the first chunk grown until it `isEnough`, is `HEAD_BYTES_MAX` long, or is the whole input. */
async function* withHead(chunks: Chunks, isEnough: (head: Buffer) => boolean): Chunks {
  let head: Buffer | null = Buffer.alloc(0);
  for await (const chunk of chunks) {
    if (head === null) {
      yield chunk;
      continue;
    }
    head = Buffer.concat([head, chunk]);
    if (head.length < HEAD_BYTES_MAX && !isEnough(head)) continue;
    yield head;
    head = null;
  }
  if (head !== null) yield head;
}

/** Binary lines may begin with the two bytes of UTF-16's mark, so it counts only with a Latin first character or a line end in UTF-16. */
function encodingOf(head: Uint8Array): Encoding | null {
  const marked = markedEncoding(head);
  if (marked === null || marked === "utf-8") return marked;
  const text = new TextDecoder(marked).decode(head.subarray(0, HEAD_BYTES_MAX));
  return text.charCodeAt(0) <= 0xff || /[\r\n]/.test(text) ? marked : null;
}

function showsEncoding(head: Buffer): boolean {
  return markedEncoding(head) === null ? head.includes(LF) : encodingOf(head) !== null;
}

async function* asUtf8(chunks: Chunks): Chunks {
  let decode: ((chunk?: Uint8Array) => Uint8Array) | undefined;
  let isHead = true;
  for await (const chunk of withHead(chunks, showsEncoding)) {
    const encoding = isHead ? encodingOf(chunk) : null;
    isHead = false;
    if (encoding === "utf-16le" || encoding === "utf-16be") decode = decoderOf(encoding);
    yield decode?.(chunk) ?? chunk.subarray(encoding === "utf-8" ? UTF8_MARK_BYTES : 0);
  }
  if (decode !== undefined) yield decode();
}

/** The decoder is called without a chunk at the end of the input. */
function decoderOf(encoding: Encoding): (chunk?: Uint8Array) => Uint8Array {
  const decoder = new TextDecoder(encoding, { fatal: true });
  const broken = new ClientFailure(
    "input_failed",
    "the input begins as UTF-16 but is not UTF-16 text: save it as UTF-8",
  );
  return (chunk) => {
    let text: string;
    try {
      text = decoder.decode(chunk, { stream: chunk !== undefined });
    } catch {
      throw broken;
    }
    // UTF-32 begins with the same mark, and decodes with a NUL after each character.
    if (text.includes("\0")) throw broken;
    return Buffer.from(text);
  };
}

/** CR ends lines only in a text that has no LF; elsewhere it may be part of a payload. */
function hasCrLines(head: Uint8Array): boolean {
  return head.includes(CR) && head.every((byte) => byte >= SPACE || byte === CR || byte === TAB);
}

async function* withLineFeeds(chunks: Chunks): Chunks {
  let isCr: boolean | undefined;
  for await (const chunk of withHead(chunks, (head) => head.includes(LF))) {
    isCr ??= hasCrLines(chunk.subarray(0, HEAD_BYTES_MAX));
    yield isCr ? chunk.map((byte) => (byte === CR ? LF : byte)) : chunk;
  }
}
