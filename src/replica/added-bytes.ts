/** A patch of ten bytes stores a whole document, and a tick publishes what is due: the log's bytes alone bound neither memory nor time. */
import { type Applied, bodyBytes } from "../state-machine/effects.js";

/** What the store counts for a message beside its body. Without it, empty messages would be free. */
export const RECORD_BYTES = 24;

/** The bytes of an entry's messages beyond those that the entry itself brought. */
export function addedBytes({ effects }: Applied, entry: Uint8Array): number {
  let bytes = 0;
  for (const effect of effects)
    if (effect.kind === "append")
      for (const message of effect.messages) bytes += RECORD_BYTES + bodyBytes(message);
  return Math.max(0, bytes - entry.byteLength);
}
