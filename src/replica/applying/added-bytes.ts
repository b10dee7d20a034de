/**
 * Measures how much message data a Raft log entry produces beyond its own size. For example, a ten-byte patch
 * to a retained document stores the whole new document, and a timer entry publishes all delayed messages that
 * are due. An entry's size alone therefore bounds neither memory use nor apply time.
 */

import type { Applied } from "../../state-machine/effects.ts";
import { bodyBytes } from "../../state-machine/message.ts";

/**
 * The bytes added to each message's size to account for storage overhead, so that empty messages are not
 * free.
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
