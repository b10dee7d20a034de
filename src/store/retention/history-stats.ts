/** Estimates the age and growth of the history, and the size of the backlogs, without reading any message. */

import { TIERS } from "../messages/memory/account.ts";
import { diskBytes, type Segment } from "../messages/segments/segment-catalog.ts";
import type { HistoryStats, HoldAbove } from "../retention-store.ts";
import type { Segments } from "./retention.ts";
import type { Spared } from "./segment-usage.ts";

/** See `RetentionStore.history`. `held` has the bytes that are kept only for sessions and consumers. */
export async function historyStats(
  { catalog, table, usage }: Segments,
  added: { readonly after: number; readonly through: number },
  held: Spared,
): Promise<HistoryStats> {
  const used = { ordinary: 0, protected: 0, budgeted: 0 };
  let addedBytes = 0;
  const segments = catalog.filled();
  const ratio = compressionRatio(segments);
  for (const segment of segments) {
    const bytes = await usage.of(segment);
    for (const tier of TIERS) used[tier] += bytes[tier];
    const addedRatio = ratioAfter(segment, added.after) - ratioAfter(segment, added.through);
    addedBytes += bytes.ordinary * addedRatio * (mayShrink(segment) ? ratio : 1);
  }
  for (const tier of TIERS) used[tier] = Math.max(0, used[tier] - held[tier]);
  return { used, addedBytes, oldestMs: await table.buckets.oldestMs(catalog.scheduler) };
}

/**
 * Estimates the disk space of all messages that sessions and consumers still need. It assumes that a topic's
 * messages are spread evenly, and errs on the high side if they compress better than other messages.
 */
export async function backlogBytes({ catalog, table }: Segments, holdAbove: HoldAbove): Promise<number> {
  let payloadBytes = 0;
  let lowest = Number.POSITIVE_INFINITY;
  await catalog.scheduler.each(table.states(), (state) => {
    const { ref, firstPosition, lastPosition, bytes } = state;
    const basePosition = firstPosition - 1;
    const ofSessions = Math.max(basePosition, holdAbove(ref.id, "sessions"));
    const above = Math.min(
      holdAbove(ref.id, "consumers"),
      ofSessions < lastPosition ? table.qos0.endOfRun(state, ofSessions) : ofSessions,
    );
    if (state.messages === 0 || above >= lastPosition) return;
    payloadBytes += bytes * ratioAfter({ basePosition, lastPosition }, above);
    lowest = Math.min(lowest, above);
  });
  const fileBytes = catalog.filled().reduce((sum, it) => sum + diskBytes(it) * ratioAfter(it, lowest), 0);
  return Math.round(Math.min(payloadBytes, fileBytes));
}

/** Returns which fraction of a range of positions lies after `position`. */
function ratioAfter(
  { basePosition, lastPosition }: Pick<Segment, "basePosition" | "lastPosition">,
  position: number,
): number {
  if (position >= lastPosition) return 0;
  return Math.min(1, (lastPosition - position) / Math.max(1, lastPosition - basePosition));
}

/** Returns whether a segment is still waiting to be compressed. */
function mayShrink(segment: Segment): boolean {
  return segment.kind === "active" || (!segment.isCompressed && segment.isWorthCompressing !== false);
}

/** Returns the fraction of its size that a new file is expected to keep, judging by the last finished one. */
function compressionRatio(segments: readonly Segment[]): number {
  const last = segments.findLast((segment) => !mayShrink(segment));
  if (last?.kind !== "sealed" || !last.isCompressed) return 1;
  return Math.min(1, diskBytes(last) / last.decompressedBytes);
}
