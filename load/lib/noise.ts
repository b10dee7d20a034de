/** Payloads that keep their size on disk. A node packs a run of one letter to nearly nothing, so that would fill no limit. */
import { randomBytes } from "node:crypto";

/** Text of so many bytes of UTF-8, which JSON leaves as it is. It compresses too little for a node to pack it. */
export function noise(bytes: number): string {
  const text = randomBytes(bytes);
  for (let at = 0; at < bytes; at += 1) {
    const byte = text[at] ?? 0;
    if (byte < 84 && at + 1 < bytes) {
      text[at] = 0xc4 + (byte % 28);
      at += 1;
      text[at] = 0x80 + ((text[at] ?? 0) % 64);
    } else {
      const letter = 0x23 + (byte % 91);
      text[at] = letter === 0x5c ? 0x7e : letter;
    }
  }
  return text.toString();
}

/** So many letters of base64, which a node packs to three quarters. */
export function letters(count: number): string {
  return randomBytes(count).toString("base64url").slice(0, count);
}
