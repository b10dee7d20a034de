/** The result of measuring a segment, which segment-usage.ts computes and saved-usage.ts saves. */
import type { RetentionAccount, Tier } from "../messages/memory/account.ts";

/**
 * The disk usage of a segment file and its index, in bytes. `total` is their current size.
 *
 * The bytes that would remain after compaction, including an upper bound for headers, are split by kind of
 * topic:
 * - `ordinary`: topics that lose messages first when the node's disk limit is exceeded.
 * - `protected`: topics that lose messages last.
 * - `budgeted`: topics whose retention rule has its own disk limit.
 */
export interface SegmentDiskUsage extends Readonly<Record<Tier, number>> {
  readonly total: number;
  /**
   * How many bytes of this segment file each set of topics uses. Topics form a set if they have the same
   * retention rule and eviction priority. The figures cover the remaining messages and their index entries,
   * but not shared headers.
   */
  readonly accounts: ReadonlyMap<RetentionAccount, number>;
  /** The reclaimable bytes that belong to deleted topics. */
  readonly deleted: number;
}
