/**
 * Retries a history read whose messages retention deleted while it ran.
 *
 * A read ignores messages published after it began. Retention may meanwhile delete all the older ones to make
 * space, which is most likely when reading through a lagging edge node. Without a retry, the client would see
 * an empty topic that was never empty.
 */
import type { NodeBroker } from "../../../replica/broker.js";
import type { RangeEnd } from "./before.js";
import type { HistorySource } from "./source.js";

export interface RetryableRead<Result> {
  readonly source: HistorySource;
  readonly end: RangeEnd | null;
  read(source: HistorySource): Promise<Result>;
  /**
   * Returns whether a read's result would make the history look empty: it has no messages, and does not tell
   * the client that any were deleted.
   */
  isEmpty(result: Result): boolean;
}

/**
 * Runs a history read, and repeats it if it found nothing although matching messages were published
 * meanwhile. Retention may have deleted the older messages during the read. One retry is enough, because
 * retention runs are seconds apart.
 */
export async function readWithRetentionRetry<Result>(
  broker: Pick<NodeBroker, "head" | "dateMs">,
  { source, end, read, isEmpty }: RetryableRead<Result>,
): Promise<Result> {
  const result = await read(source);
  const isOpen = end === null || (end.through > source.head && end.beforeMs > broker.dateMs());
  if (!isOpen || !isEmpty(result) || broker.head === source.head) return result;
  const newer = await source.read(source.head, 1, broker.head);
  return newer.messages.length === 0 && newer.trimmedThrough === 0 ? result : read(source.renewed());
}
