/** Generates payloads that keep their size on disk. Repeated letters would compress to almost nothing, and never reach a size limit. */
import { randomBytes } from "node:crypto";

/** Returns `bytes` bytes of random UTF-8 that JSON does not escape. It compresses so poorly that a node stores it as it is. */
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

/** Returns `count` random base64 characters, which a node compresses to three quarters. */
export function letters(count: number): string {
  return randomBytes(count).toString("base64url").slice(0, count);
}
