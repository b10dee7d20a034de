/**
 * Retries a history read that raced with retention. A read stops at the position that was newest when it
 * began. While it runs, retention may remove all of its messages to free space for newer ones, especially on
 * an edge that lags behind its member. Without a retry, the client would see an empty topic that was never
 * empty.
 */
import type { NodeBroker } from "../../../replica/broker.js";
import type { RangeEnd } from "./before.js";
import type { HistorySource } from "./source.js";

export interface RetryableRead<Result> {
  readonly source: HistorySource;
  readonly end: RangeEnd | null;
  read(source: HistorySource): Promise<Result>;
  /** Returns whether the result has no messages and reports no gap. */
  isEmpty(result: Result): boolean;
}

/**
 * Runs `read`, and repeats it once if it found nothing while new messages arrived in the range. One retry is
 * enough, because retention runs are seconds apart.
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
