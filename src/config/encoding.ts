/** Text as Windows saves it: Notepad may put a byte-order mark before UTF-8, and PowerShell's `>` writes UTF-16. */

export type Encoding = "utf-8" | "utf-16le" | "utf-16be";

/** The encoding that a byte-order mark at the start names; `null` without a mark. */
export function markedEncoding([first, second, third]: Uint8Array): Encoding | null {
  if (first === 0xef && second === 0xbb && third === 0xbf) return "utf-8";
  if (first === 0xff && second === 0xfe) return "utf-16le";
  return first === 0xfe && second === 0xff ? "utf-16be" : null;
}

/**
 * The text of a YAML file, without its mark and with LF line ends. Unmarked UTF-16 shows by the zero byte of its first character, which
 * is ASCII. Bytes that do not decode become U+FFFD.
 */
export function yamlText(bytes: Uint8Array): string {
  const unmarked = bytes[0] === 0 ? "utf-16be" : bytes[1] === 0 ? "utf-16le" : "utf-8";
  return new TextDecoder(markedEncoding(bytes) ?? unmarked).decode(bytes).replace(/\r\n?/g, "\n");
}
