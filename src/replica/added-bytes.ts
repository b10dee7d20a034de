/**
 * Measures how much data a log entry produces beyond its own size. A ten-byte patch stores a whole document,
 * and a tick publishes all due messages, so entry size alone bounds neither memory use nor apply time.
 */
import { type Applied, bodyBytes } from "../state-machine/effects.js";

/**
 * The storage overhead counted for each message in addition to its body, so that empty messages have a cost
 * too.
 */
export const RECORD_BYTES = 24;

/**
 * Returns the number of bytes by which the messages that a log entry produced exceed the entry's own size.
 */
export function addedBytes({ effects }: Applied, entry: Uint8Array): number {
  let bytes = 0;
  for (const effect of effects)
    if (effect.kind === "append")
      for (const message of effect.messages) bytes += RECORD_BYTES + bodyBytes(message);
  return Math.max(0, bytes - entry.byteLength);
}
