/**
 * Retries a read of stored messages that came back empty because it raced with retention.
 *
 * A read sees only the messages that existed when it began. If retention deletes all of those to make space
 * for newer ones, the topic looks empty although it never was. This is most likely on an edge node that lags
 * behind the cluster.
 */
import type { NodeBroker } from "../../../replica/broker.ts";
import type { RangeEnd } from "./before.ts";
import type { HistorySource } from "./source.ts";

export interface RetryableRead<Result> {
  readonly source: HistorySource;
  readonly end: RangeEnd | null;
  read(source: HistorySource): Promise<Result>;
  /**
   * Returns whether `result` would make the client think that no messages exist: it contains none, and does
   * not mention that any were deleted. Only such a read is retried.
   */
  isEmpty(result: Result): boolean;
}

/**
 * Reads stored messages, and reads again if the result is empty but new messages were published meanwhile.
 *
 * A read sees only the messages that existed when it began. If retention deletes those to make space for new
 * ones, the topic wrongly looks empty. One retry is enough, because retention will not run again for seconds.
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
