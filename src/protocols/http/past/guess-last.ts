/**
 * Reads a topic's last messages about once. A search for their beginning reads them all, and the page would read them again.
 * Most devices publish at a steady pace, so the newest few messages tell where the others begin.
 */
import { JangadaError } from "../../../base/errors.js";
import { limits } from "../../../base/limits/limits.js";
import { bodyBytes } from "../../../state-machine/effects.js";
import type { ReadPage } from "../../../store/message-store.js";

/** Fewer messages are found as quickly by the search. */
export const GUESSED_MIN = 100;
const SAMPLE_MESSAGES = 16;

interface Reader {
  /** The position before the last so many messages up to `through`. */
  search(last: number, through: number): Promise<number>;
  read(after: number, limit: number, through: number): Promise<ReadPage>;
}

/** Exactly the `last` newest messages up to `through`; `null` if the guess was far off, or they do not fit into a page. */
export async function guessLast(
  { search, read }: Reader,
  last: number,
  through: number,
): Promise<ReadPage | null> {
  const distance = (through - (await search(SAMPLE_MESSAGES, through))) / (SAMPLE_MESSAGES - 1);
  const guess = Math.max(0, Math.floor(through - last * distance));
  const newer = await read(guess, 2 * last, through).catch((error: unknown) => {
    // The guess may have reached damaged messages that were not asked for.
    if (error instanceof JangadaError && error.code === "not_ready") return null;
    throw error;
  });
  if (newer === null || newer.next < through) return null;
  const missing = last - newer.messages.length;
  if (missing <= 0 || guess === 0) return { ...newer, messages: newer.messages.slice(-last) };
  const older = await read(await search(missing, guess), missing + 1, guess);
  const messages = [...older.messages, ...newer.messages].slice(-last);
  const bytes = messages.reduce((sum, message) => sum + bodyBytes(message), 0);
  return older.next < guess || bytes > limits.historyBytesMax ? null : { ...newer, messages };
}
