/** The source of messages for a history page or a time series: either one topic or a set of filters. */
import type { ReadPage } from "../../../store/message-store.js";
import type { FilterSet } from "../../../topics/filter-set.js";

export interface HistorySource {
  readonly filters: FilterSet;
  /** The newest position of the stream when the request began. */
  readonly head: number;
  /** An upper bound on the positions of the source's messages. */
  readonly newest: number;
  /** The estimated memory that one page needs, in bytes. */
  readonly pageBytes: number;
  read(after: number, limit: number, through: number): Promise<ReadPage>;
  /**
   * Returns a copy of this source that includes the messages published since it was created. Throws
   * `topic_not_found` if the topic was deleted.
   */
  renewed(): HistorySource;
}
