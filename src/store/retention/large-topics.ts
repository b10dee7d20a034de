/**
 * Records which topics take a large part of each segment. Eviction can then tell which topics may be large overall, and
 * how large, without reading every index and without remembering every topic's size in every segment.
 */
import { diskBytesOf } from "../messages/format/block.ts";
import type { SegmentIndex } from "../messages/format/segment-index.ts";
import {
  diskBytes,
  type LargeTopics,
  type SealedSegment,
  type Segment,
  type SegmentCatalog,
} from "../messages/segments/segment-catalog.ts";

/**
 * The most that a message is assumed to take on disk beside its payload. Topics that are small even with this
 * overhead are not measured, so a pool of many small topics needs no index reads.
 */
export const OVERHEAD_BYTES_MAX = 256;
/** A topic is large in a segment if it takes more than this fraction: half of the smallest that eviction asks about. */
const LARGE_RATIO = 1 / 64;

/** Returns a topic's disk bytes in a segment, including removed messages. */
export async function topicBytes(index: SegmentIndex, topicId: number): Promise<number> {
  const compressedBytes = index.summary(topicId)?.diskBytes;
  if (compressedBytes !== undefined) return compressedBytes;
  const blocks = await index.blocks(topicId, 0, Number.POSITIVE_INFINITY);
  return blocks.reduce((sum, block) => sum + diskBytesOf(block), 0);
}

export function findLargeTopics(catalog: SegmentCatalog, segment: SealedSegment): Promise<LargeTopics> {
  const largeBytes = LARGE_RATIO * diskBytes(segment);
  return catalog.use(segment, async ({ index }) => {
    const sizes: number[] = [];
    let othersMax = 0;
    for (const id of index.topicIds()) {
      if (catalog.scheduler.isDue()) await catalog.scheduler.nextTurn();
      const { messages = 0, bytes = 0, diskBytes: compressedBytes } = index.summary(id) ?? {};
      let most = compressedBytes ?? bytes + messages * OVERHEAD_BYTES_MAX;
      if (most > largeBytes) most = await topicBytes(index, id);
      if (most > largeBytes) sizes.push(id, Math.round(most));
      else othersMax = Math.max(othersMax, Math.ceil(most));
    }
    // Copy the array, because one that has grown by `push` has spare capacity.
    return { sizes: sizes.slice(), othersMax };
  });
}

/** Returns a topic's disk bytes in a segment if it is known to be large there. */
export function largeTopicBytes(segment: Segment, topicId: number): number | undefined {
  const sizes = (segment.kind === "sealed" && segment.largeTopics?.sizes) || [];
  for (let at = 0; at < sizes.length; at += 2) if (sizes[at] === topicId) return sizes[at + 1];
  return undefined;
}

/** Returns a function that gives an upper bound on a topic's disk bytes in all of `segments` together. */
export function topicBytesBound(segments: readonly Segment[]): (topicId: number) => number {
  let ofAny = 0;
  const beyond = new Map<number, number>();
  for (const segment of segments) {
    const known = segment.kind === "sealed" ? segment.largeTopics : undefined;
    const { sizes, othersMax } = known ?? { sizes: [], othersMax: diskBytes(segment) };
    ofAny += othersMax;
    for (let at = 0; at < sizes.length; at += 2) {
      const id = sizes[at] ?? 0;
      beyond.set(id, (beyond.get(id) ?? 0) + Math.max(0, (sizes[at + 1] ?? 0) - othersMax));
    }
  }
  return (topicId) => ofAny + (beyond.get(topicId) ?? 0);
}
