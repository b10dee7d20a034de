/** The source of messages for a history page or a time series: either one topic or a set of filters. */
import type { ReadPage } from "../../../store/message-store.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";

export interface HistorySource {
  readonly filters: FilterSet;
  /** The position of the newest message across all topics when the request began. */
  readonly head: number;
  /** An upper bound on the position of the newest message in the requested topics. */
  readonly newest: number;
  /**
   * The estimated memory, in bytes, for one page of messages from `read`. It is reserved before the page is
   * read.
   */
  readonly pageBytes: number;
  read(after: number, limit: number, through: number, bytesMax?: number): Promise<ReadPage>;
  /**
   * Returns a new `HistorySource` for the same topics, which also covers the messages published since this
   * one was created. Throws `topic_not_found` if the topic was deleted.
   */
  renewed(): HistorySource;
}
