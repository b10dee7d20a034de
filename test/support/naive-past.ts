/** What `MessageStore.startOfPast` means, by a look at every message. */
import type { StoredMessage } from "../../src/state-machine/effects.js";
import type { HistoryStartQuery, ReadQuery } from "../../src/store/message-store.js";

/** The read of every kept message that the query is about. */
export function everythingOf({ topics, through }: HistoryStartQuery): ReadQuery {
  return { topics, after: 0, through, messagesMax: Infinity, bytesMax: Infinity };
}

/** The messages that a query asks for, out of those of `everythingOf`. */
export function pastAmong<Message extends Pick<StoredMessage, "timestampMs" | "expiresAtMs">>(
  kept: readonly Message[],
  { last, sinceMs, nowMs }: HistoryStartQuery,
): Message[] {
  const counting = kept.filter(
    ({ timestampMs, expiresAtMs }) => timestampMs >= sinceMs && (expiresAtMs === 0 || expiresAtMs > nowMs),
  );
  return counting.slice(Math.max(0, counting.length - last));
}

export function naiveStartOfPast(kept: readonly StoredMessage[], query: HistoryStartQuery): number {
  const [first] = pastAmong(kept, query);
  return first === undefined ? query.through : first.position - 1;
}
