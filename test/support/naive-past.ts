/** A reference implementation of `ReadableStore.startOfHistory` that scans every message. */
import type { StoredMessage } from "../../src/state-machine/message.ts";
import type { HistoryStartQuery, ReadQuery } from "../../src/store/message-store.ts";

/** A read query for all stored messages that the history query could select. */
export function everythingOf({ topics, through }: HistoryStartQuery): ReadQuery {
  return { topics, after: 0, through, messagesMax: Infinity, bytesMax: Infinity };
}

/** Selects the messages that a history query asks for from the result of `everythingOf`. */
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
