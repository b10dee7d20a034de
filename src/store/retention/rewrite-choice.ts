/**
 * Chooses which segment files to compact or compress, and which adjacent ones to merge into a single file.
 */
import type { SealedSegment } from "../messages/segments/segment-catalog.ts";
import type { SegmentDiskUsage } from "./disk-usage.ts";
import { liveBytes } from "./segment-usage.ts";

/**
 * A segment is compacted once removed messages make up this fraction of it: a half normally, and an eighth if
 * disk space is short or the messages belong to deleted topics. Compaction copies the rest of the segment, so
 * it writes at most one byte, or seven, for each byte that it frees.
 */
const DEAD_RATIO = 1 / 2;
const DEAD_RATIO_PRESSED = 1 / 8;
/**
 * Adjacent segments are merged only if the older part has to be rewritten anyway, or is at most this many
 * times as large as the newer part. Over repeated merges, each byte is therefore copied a logarithmic number
 * of times.
 */
const MERGE_RATIO = 2;
/** The maximum number of segments merged into one file, which bounds how much one rewrite reads. */
const RUN_SEGMENTS_MAX = 32;
/** The maximum span of positions in a segment, because its index stores relative positions in 32 bits. */
const SPAN_MAX = 2 ** 32 - 1;
/**
 * Limits on the blocks and decompressed bytes that are merged into one compressed segment. They bound the
 * merge's memory and time, because a small compressed segment can contain a lot of data.
 */
const RUN_BLOCKS_MAX = 450_000;
const RUN_DECOMPRESSED_BYTES_MAX = 256 * 1024 * 1024;

export interface SegmentRun {
  readonly segments: readonly SealedSegment[];
  readonly basePosition: number;
  readonly lastPosition: number;
  readonly totalBytes: number;
  readonly liveBytes: number;
  /**
   * The estimated number of blocks that remain when these segments are compacted into one file.
   * `decompressedBytes` is their estimated size without compression.
   */
  readonly blocks: number;
  readonly decompressedBytes: number;
  readonly isDue: boolean;
  /** Whether the segments need a rewrite because removed messages take up too much of their space. */
  readonly isWasteful: boolean;
  /** Whether the rewritten file will be compressed. */
  readonly isCompressed: boolean;
}

export interface RunLimits {
  /** Whether there is disk pressure: free space is low, or the files exceed the node's byte limit. */
  readonly isPressed: boolean;
  readonly mayCompress: boolean;
  /** The maximum bytes of messages to merge into one segment file. */
  readonly bytesMax: number;
}

export function isWasteful(usage: SegmentDiskUsage, isPressed: boolean): boolean {
  const { total, deleted } = usage;
  const dead = total - liveBytes(usage);
  return dead >= total * DEAD_RATIO || (isPressed ? dead : deleted) >= total * DEAD_RATIO_PRESSED;
}

export function runOf(
  segment: SealedSegment,
  usage: SegmentDiskUsage,
  { hasWaste, shouldCompress }: { readonly hasWaste: boolean; readonly shouldCompress: boolean },
): SegmentRun {
  const liveRatio = liveBytes(usage) / usage.total;
  return {
    segments: [segment],
    basePosition: segment.basePosition,
    lastPosition: segment.lastPosition,
    totalBytes: usage.total,
    liveBytes: liveBytes(usage),
    blocks: segment.blocks * liveRatio,
    // Estimate the uncompressed size of the remaining messages. For a compressed segment, use the size of all
    // its messages, to be safe. The remaining ones may take little of the file only because they compress
    // well, so scaling by `liveRatio` could be far too low.
    decompressedBytes: segment.decompressedBytes * (segment.isCompressed ? 1 : liveRatio),
    isDue: hasWaste || shouldCompress,
    isWasteful: hasWaste,
    isCompressed: segment.isCompressed || shouldCompress,
  };
}

/**
 * Chooses the segment files to compact or compress. Each element of the result lists adjacent files that are
 * to become one new file. Those that free the most space per byte written come first. `usages` must contain
 * all finished segments, oldest first.
 */
export function chooseRuns(
  usages: ReadonlyMap<SealedSegment, SegmentDiskUsage>,
  limits: RunLimits,
): SegmentRun[] {
  const runs: SegmentRun[] = [];
  for (const [segment, usage] of usages) {
    const shouldCompress = limits.mayCompress && segment.isWorthCompressing === true;
    let run = runOf(segment, usage, { hasWaste: isWasteful(usage, limits.isPressed), shouldCompress });
    for (let older = runs.at(-1); older !== undefined && mayJoin(older, run, limits); older = runs.at(-1)) {
      runs.pop();
      run = {
        segments: [...older.segments, ...run.segments],
        basePosition: older.basePosition,
        lastPosition: run.lastPosition,
        totalBytes: older.totalBytes + run.totalBytes,
        liveBytes: older.liveBytes + run.liveBytes,
        blocks: older.blocks + run.blocks,
        decompressedBytes: older.decompressedBytes + run.decompressedBytes,
        isDue: true,
        isWasteful: older.isWasteful || run.isWasteful,
        isCompressed: older.isCompressed || run.isCompressed,
      };
    }
    runs.push(run);
  }
  return runs.filter((run) => run.isDue && isIntactRun(run)).sort((a, b) => costOf(a) - costOf(b));
}

/**
 * Returns the sort key of a rewrite; the lowest runs first. Reclaiming removed messages comes first, because
 * the disk may need the space. Compression comes next. Merging compressed segments frees the least, and comes
 * last.
 */
function costOf(run: SegmentRun): number {
  const liveRatio = run.liveBytes / run.totalBytes;
  if (run.isWasteful) return liveRatio;
  return liveRatio + (run.segments.every(({ isCompressed }) => isCompressed) ? 2 : 1);
}

export function isIntactRun({ segments }: SegmentRun): boolean {
  return !segments.some(({ isDamaged }) => isDamaged);
}

function mayJoin(older: SegmentRun, newer: SegmentRun, { bytesMax }: RunLimits): boolean {
  const isSmallEnough =
    older.blocks + newer.blocks <= RUN_BLOCKS_MAX &&
    older.decompressedBytes + newer.decompressedBytes <= RUN_DECOMPRESSED_BYTES_MAX;
  return (
    (isSmallEnough || !(older.isCompressed || newer.isCompressed)) &&
    isIntactRun(older) &&
    isIntactRun(newer) &&
    (older.isDue || older.liveBytes <= newer.liveBytes * MERGE_RATIO) &&
    older.liveBytes + newer.liveBytes <= bytesMax &&
    older.segments.length + newer.segments.length <= RUN_SEGMENTS_MAX &&
    newer.lastPosition - older.basePosition <= SPAN_MAX
  );
}
