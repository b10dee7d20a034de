/**
 * Decodes text files saved on Windows, where Notepad may add a UTF-8 byte order mark and PowerShell's `>`
 * writes UTF-16.
 */

export type Encoding = "utf-8" | "utf-16le" | "utf-16be";

/** Returns the encoding indicated by a leading byte order mark, or `null` if there is none. */
export function markedEncoding([first, second, third]: Uint8Array): Encoding | null {
  if (first === 0xef && second === 0xbb && third === 0xbf) return "utf-8";
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : null;
}

/**
 * Decodes a YAML file, removing any byte order mark and normalizing line endings to LF. UTF-16 without a mark
 * is detected by the zero byte in its first character, which is ASCII. Invalid bytes become U+FFFD.
 */
export function yamlText(bytes: Uint8Array): string {
  const unmarked = bytes[0] === 0 ? "utf-16be" : bytes[1] === 0 ? "utf-16le" : "utf-8";
  const text = new TextDecoder(markedEncoding(bytes) ?? unmarked).decode(bytes);
  return text.includes("\r") ? withLineFeeds(Buffer.from(text)) : text;
}

const LF = 0x0a;
const CR = 0x0d;

/**
 * Converts the line endings in `bytes` to LF in place, and returns the text. `String.replace` is avoided
 * because it allocates a string per line, which exhausts the heap for millions of lines.
 */
function withLineFeeds(bytes: Buffer): string {
  let length = 0;
  for (let at = 0; at < bytes.length; at += 1) {
    const byte = bytes[at] ?? LF;
    if (byte === CR && bytes[at + 1] === LF) continue;
    bytes[length] = byte === CR ? LF : byte;
    length += 1;
  }
  return bytes.toString("utf8", 0, length);
}

const PASTED = [
  [/^```/m, "is a fence of Markdown; remove it"],
  [/(?:^ *-?|:)[\u00a0\u202f]/m, "has a no-break space; replace it with a plain one"],
] as const;

/**
 * Looks in invalid YAML for artifacts of pasting from a web page or chat, such as Markdown fences. Returns a
 * message about the first one found.
 */
export function pastedFault(text: string): string | undefined {
  for (const [form, fault] of PASTED) {
    const at = text.search(form);
    if (at === -1) continue;
    let line = 1;
    for (let end = text.indexOf("\n"); end !== -1 && end < at; end = text.indexOf("\n", end + 1)) line += 1;
    return `line ${line} ${fault}`;
  }
  return undefined;
}
