/**
 * Previews which messages retention would remove from a few given topics, without removing any. All other
 * topics are ignored, so that the preview stays cheap in a store with many topics.
 */

import type { RecentMessages } from "../messages/memory/recent-messages.ts";
import { type StoredTopicState, TopicTable } from "../messages/memory/topic-table.ts";
import type { Segment } from "../messages/segments/segment-catalog.ts";
import type { RetentionLimits, RetentionSurvey } from "../retention-store.ts";
import type { SegmentDiskUsage } from "./disk-usage.ts";
import { RetentionRound, type Segments } from "./retention.ts";
import { SegmentUsage } from "./segment-usage.ts";

class PartialUsage extends SegmentUsage {
  override measure(
    segment: Segment,
    floorOf: (state: StoredTopicState) => number,
  ): Promise<SegmentDiskUsage> {
    return this.measureByTopic(segment, floorOf);
  }
}

/**
 * Previews what retention would remove from the topics `topicIds` under each set of limits in `all`. The
 * caller must pause the writing of messages to disk meanwhile.
 */
export async function surveyTopics(
  { catalog, table: whole, recent, qos0Scans, expiries }: Segments & { readonly recent: RecentMessages },
  topicIds: readonly number[],
  all: readonly RetentionLimits[],
): Promise<RetentionSurvey[]> {
  // Run the preview on copies of the topics' states, because planning modifies them: it assigns each topic to
  // the disk limit being tried out. The store's real accounting of disk usage must not be affected by that.
  const table = new TopicTable((id) => whole.get(id)?.ref, 0);
  await catalog.scheduler.each(topicIds, (id) => {
    const copy = table.found(id);
    if (copy !== undefined) Object.assign(copy, whole.get(id));
  });
  const segments = { catalog, table, qos0Scans, expiries, usage: new PartialUsage(catalog, table, recent) };
  const surveys: RetentionSurvey[] = [];
  for (const limits of all) {
    const round = new RetentionRound(segments, {
      ...limits,
      bytesMax: Number.POSITIVE_INFINITY,
      capacities: undefined,
    });
    await round.propose((id) => table.forget(id));
    surveys.push({ rules: round.rules, trims: round.plan.trims });
  }
  return surveys;
}
