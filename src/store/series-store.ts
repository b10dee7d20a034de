/** The message store's interface for time series: ways to get readings without fetching each message. */

import type { PositionRange, ScanPlan, ScanResult } from "./series/scan.ts";
import type { TopicIndex } from "./series/source.ts";
import type { SummaryFile } from "./series/summary-format.ts";

export interface SummaryPolicy {
  /**
   * Returns whether messages arrive so fast that only charted topics and imported readings are worth the CPU.
   * It is called repeatedly, because building summaries can take minutes, and the load may rise meanwhile.
   */
  readonly isBusy: () => boolean;
  /** Returns false to stop building summaries. */
  readonly isWanted: () => boolean;
}

/** The stored statistics of numeric fields, from which long time series are computed. */
export interface SummaryIndex {
  /** Lists a topic's summary files in position order. */
  of(topicId: number): readonly SummaryFile[];
  /** Removes obsolete summaries, and builds those that are due. Never rejects. Calls must not overlap. */
  maintain(policy: SummaryPolicy): Promise<void>;
}

export interface SeriesStore {
  /**
   * Extracts readings from a topic's first messages in `ranges`, in a background task. The ranges are sorted
   * and do not overlap.
   *
   * Returns `null` if there are too few messages to justify the task, or if it cannot read them. The caller
   * must then fetch the messages with `read`.
   */
  scan?(topicId: number, ranges: readonly PositionRange[], plan: ScanPlan): Promise<ScanResult | null>;

  /** Returns a topic's index, or `null` if a query must fetch all of its messages. */
  index?(topicId: number): Promise<TopicIndex | null>;

  /** Absent in a store without files. Each `open` replaces this object. */
  readonly summaries?: SummaryIndex | undefined;
}
