/** What a page of history or a series reads from: one topic, or filters. */
import type { ReadPage } from "../../../store/message-store.js";
import type { FilterSet } from "../../../topics/filter-set.js";

export interface Source {
  readonly filters: FilterSet;
  /** The newest position of the stream when the request began. */
  readonly head: number;
  /** No message of the source lies above this position. */
  readonly newest: number;
  /** The room that a page needs in memory. */
  readonly pageBytes: number;
  read(after: number, limit: number, through: number): Promise<ReadPage>;
  /** The same source with the messages that have come since. Throws `topic_not_found` for a topic that is gone. */
  renewed(): Source;
}
