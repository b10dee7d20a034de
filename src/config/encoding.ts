/**
 * Turns the bytes of a user's file into text. A byte order mark decides the encoding. A file without one is UTF-8,
 * unless the user names another encoding. Nothing is guessed, because a wrong guess would silently change names.
 */
import { TextDecoder } from "node:util";

/** Creates the caller's error for a file that cannot be decoded. `fault` names the line and the remedy. */
type Failure = (fault: string) => Error;

/** Matches a zero at or before the end of the first line, as in UTF-16 without a mark, or in UTF-32. */
const ZERO_IN_FIRST_LINE = /^[^\n]*\n?\0/;
const LF = 0x0a;
const CR = 0x0d;

/** Returns the encoding indicated by a leading byte order mark, or `null` if there is none. */
export function markedEncoding([first, second, third]: Uint8Array): "utf-8" | "utf-16le" | "utf-16be" | null {
  if (first === 0xef && second === 0xbb && third === 0xbf) return "utf-8";
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : null;
}

/** Returns a decoder that throws on invalid bytes. Throws `RangeError` if the encoding is unknown. */
export function strictDecoder(encoding: string): TextDecoder {
  return new TextDecoder(encoding, { fatal: true });
}

/** Decodes one file, whole or in chunks, and removes its byte order mark. */
export class FileDecoder {
  readonly #decoder: TextDecoder;
  readonly #failure: Failure;
  /** The line in which the next chunk begins. */
  #line = 1;

  constructor(encoding: string, failure: Failure) {
    this.#decoder = strictDecoder(encoding);
    this.#failure = failure;
  }

  /** Decodes the next chunk. A character that is split between chunks is returned with the later one. */
  write(bytes: Uint8Array): string {
    return this.#decode(bytes, true);
  }

  /** Decodes the last chunk, if any, and checks that the file does not end within a character. */
  end(bytes: Uint8Array = new Uint8Array()): string {
    return this.#decode(bytes, false);
  }

  #decode(bytes: Uint8Array, stream: boolean): string {
    let text: string;
    try {
      text = this.#decoder.decode(bytes, { stream });
    } catch {
      // Replacement characters show where the bytes are invalid. Leading ones may only be a split character.
      const replaced = new TextDecoder(this.#decoder.encoding).decode(bytes).replace(/^\ufffd+/, "");
      throw this.#failureAt(this.#line + lineAt(replaced, replaced.indexOf("\ufffd")) - 1);
    }
    if (this.#line === 1 && ZERO_IN_FIRST_LINE.test(text)) throw this.#failureAt(1);
    this.#line += lineAt(text, text.length) - 1;
    return text;
  }

  #failureAt(line: number): Error {
    return this.#failure(
      `line ${line} is not ${this.#decoder.encoding.toUpperCase()} text; save it as UTF-8`,
    );
  }
}

/** Decodes a whole file, and converts its line endings to LF. */
export function decodeText(bytes: Uint8Array, failure: Failure): string {
  return withLineFeeds(new FileDecoder(markedEncoding(bytes) ?? "utf-8", failure).end(bytes));
}

/**
 * Decodes a file that may be binary, or of which only the ASCII parts matter, such as a certificate in DER or PEM.
 * Invalid bytes become U+FFFD, and line endings LF.
 */
export function decodeLeniently(bytes: Uint8Array): string {
  return withLineFeeds(new TextDecoder(markedEncoding(bytes) ?? "utf-8").decode(bytes));
}

/** Returns the number of the line that has the character at `index`, starting at 1. */
export function lineAt(text: string, index: number): number {
  let line = 1;
  for (let end = text.indexOf("\n"); end !== -1 && end < index; end = text.indexOf("\n", end + 1)) line += 1;
  return line;
}

/**
 * Converts line endings to LF. `String.replace` is avoided because it allocates a string per line, which exhausts
 * the heap for millions of lines.
 */
function withLineFeeds(text: string): string {
  if (!text.includes("\r")) return text;
  const bytes = Buffer.from(text);
  let length = 0;
  for (let at = 0; at < bytes.length; at += 1) {
    const byte = bytes[at] ?? LF;
    if (byte === CR && bytes[at + 1] === LF) continue;
    bytes[length] = byte === CR ? LF : byte;
    length += 1;
  }
  return bytes.toString("utf8", 0, length);
}
