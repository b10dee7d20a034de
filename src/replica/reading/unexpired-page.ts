/**
 * Reads a page of stored messages, skipping those that have expired. If that leaves the page short, it reads
 * further, so that a request such as `last=10` is served in one page.
 */
import { bodyBytes, type StoredMessage } from "../../state-machine/message.ts";
import type { PageStore, ReadPage, ReadQuery } from "../../store/message-store.ts";

/**
 * The maximum number of store reads for filling one page of message history. Expired messages are skipped, so
 * the page may still be short or empty when this limit is reached. The query's `bytesMax` also limits the
 * work, and includes the skipped messages.
 */
const READS_MAX = 32;
const MESSAGES_PER_FURTHER_READ = 1_000;

export async function unexpiredPage(
  store: Pick<PageStore, "read" | "readRecent">,
  query: ReadQuery,
  nowMs: () => number,
): Promise<ReadPage> {
  const messages: StoredMessage[] = [];
  let { after, bytesMax, messagesMax } = query;
  let trimmedThrough = 0;
  for (let reads = 1; ; reads += 1) {
    const part = { ...query, after, bytesMax, messagesMax };
    const page = store.readRecent(part) ?? (await store.read(part));
    const now = nowMs();
    // Retention has left a gap between the messages collected so far and those just read. A page can only
    // report a gap at its start. So end this page here, and let the next one begin with the gap.
    if (messages.length > 0 && page.trimmedThrough > trimmedThrough)
      return { messages, next: after, trimmedThrough };
    trimmedThrough = Math.max(trimmedThrough, page.trimmedThrough);
    for (const message of page.messages) {
      if (message.expiresAtMs === 0 || message.expiresAtMs > now) {
        if (messages.length === query.messagesMax) return { messages, next: after, trimmedThrough };
        messages.push(message);
      }
      after = message.position;
      bytesMax -= bodyBytes(message);
    }
    after = page.next;
    const isFull = messages.length === query.messagesMax || bytesMax <= 0 || reads === READS_MAX;
    if (isFull || after >= query.through) return { messages, next: after, trimmedThrough };
    messagesMax = MESSAGES_PER_FURTHER_READ;
  }
}
