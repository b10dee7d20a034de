/**
 * Reads the last N messages of a topic by estimating where they begin. An exact search would read them twice:
 * backwards to find the oldest, then forwards to return them.
 *
 * The estimate is extrapolated from the spacing of the newest few messages, which works because most devices
 * publish at a steady rate.
 */
import { JangadaError } from "../../../base/errors.ts";
import { limits } from "../../../base/limits/limits.ts";
import { bodyBytes } from "../../../state-machine/message.ts";
import type { ReadPage } from "../../../store/message-store.ts";

/**
 * When a client asks for a topic's last N messages and N is at least this, the server estimates where they
 * begin instead of searching backwards for the oldest. For a smaller N, the search is just as fast.
 */
export const GUESSED_MIN = 100;
const SAMPLE_MESSAGES = 16;

interface Reader {
  /**
   * Counts `last` messages backwards from position `through`, and returns the position just before the oldest
   * of them.
   */
  search(last: number, through: number): Promise<number>;
  read(after: number, limit: number, through: number): Promise<ReadPage>;
}

/**
 * Reads a topic's most recent messages, estimating their start position instead of searching for it. `last`
 * is the number of messages, and `through` is the highest position to include. Returns `null` if the estimate
 * was far off, or the messages do not fit in one page.
 */
export async function guessLast(
  { search, read }: Reader,
  last: number,
  through: number,
): Promise<ReadPage | null> {
  const distance = (through - (await search(SAMPLE_MESSAGES, through))) / (SAMPLE_MESSAGES - 1);
  const guess = Math.max(0, Math.floor(through - last * distance));
  const newer = await read(guess, 2 * last, through).catch((error: unknown) => {
    // `not_ready` can mean that the read hit a corrupt message. The read began at a guessed position, so that
    // message may be older than any that the client asked for. Return `null`, so that the caller retries from
    // the exact position.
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
