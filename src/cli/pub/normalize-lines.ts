/**
 * Converts the input of `jangada pub --ndjson` and `--records` to UTF-8 lines that end in LF or CRLF. It
 * handles byte order marks, UTF-16 and CR line endings. Binary payloads must stay unchanged, so the input is
 * converted only if its beginning looks like text. The result is the same however the input is split into
 * chunks.
 */
import { isUtf8 } from "node:buffer";
import { decodeLeniently, FileDecoder, markedEncoding } from "../../config/encoding.ts";
import { ClientFailure } from "../base/failure.ts";
import type { Input } from "../base/input.ts";

type Chunks = AsyncIterable<Uint8Array>;

const TAB = 0x09;
const LF = 0x0a;
const CR = 0x0d;
const SPACE = 0x20;
const UTF8_MARK_BYTES = 3;
/**
 * The maximum number of bytes that `jangada pub` buffers at the start of its input to detect the encoding and
 * line endings.
 */
const HEAD_BYTES_MAX = 2 * 1024 * 1024;

/**
 * Returns `input` with UTF-16 converted to UTF-8, and CR-only line endings converted to LF. The result's
 * `length` is an estimate, based on how much the part converted so far has grown or shrunk. Reading invalid
 * UTF-16 throws `ClientFailure` with the code `input_failed`.
 */
export function normalizeLines(input: Input): Input {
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

/**
 * Returns whether `bytes` is valid UTF-8 without NUL bytes. The NUL check catches UTF-16 text, which often
 * passes as valid UTF-8 but has a NUL byte in every ASCII character.
 */
export function isUtf8Text(bytes: Uint8Array): boolean {
  return isUtf8(bytes) && !bytes.includes(0);
}

/**
 * Passes the input through, but merges its first chunks into one, so that the caller can detect the text
 * format from that chunk. Merging stops when `isEnough` returns true, at `HEAD_BYTES_MAX`, or at the end of
 * the input.
 */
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

/**
 * Returns the encoding indicated by a byte order mark at the start of `head`, or `null`. Binary data can
 * start with a UTF-16 byte order mark by chance. UTF-16 is therefore returned only if the rest looks like
 * text: it starts with a Latin-1 character or contains a line ending.
 */
function encodingOf(head: Uint8Array): string | null {
  const marked = markedEncoding(head);
  if (marked === null || marked === "utf-8") return marked;
  const text = decodeLeniently(head.subarray(0, HEAD_BYTES_MAX));
  return text.charCodeAt(0) <= 0xff || text.includes("\n") ? marked : null;
}

function showsEncoding(head: Buffer): boolean {
  return markedEncoding(head) === null ? head.includes(LF) : encodingOf(head) !== null;
}

async function* asUtf8(chunks: Chunks): Chunks {
  const failure = (fault: string): Error => new ClientFailure("input_failed", `the input's ${fault}`);
  let decoder: FileDecoder | undefined;
  let isHead = true;
  for await (const chunk of withHead(chunks, showsEncoding)) {
    const encoding = isHead ? encodingOf(chunk) : null;
    isHead = false;
    if (encoding?.startsWith("utf-16")) decoder = new FileDecoder(encoding, failure);
    if (decoder !== undefined) yield Buffer.from(decoder.write(chunk));
    else yield chunk.subarray(encoding === "utf-8" ? UTF8_MARK_BYTES : 0);
  }
  decoder?.end();
}

/**
 * Returns whether `head`, the first bytes of the input, looks like text whose lines end in a carriage return
 * (CR) alone. Returns false if `head` contains a line feed or any other control byte below 0x20 except a tab,
 * because a CR may then be part of a message's payload.
 */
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
