/** Chooses the runs of neighbouring segments that are each rewritten into one file. */
import type { SealedSegment } from "../messages/segment-catalog.js";
import { liveBytes, type Usage } from "./segment-usage.js";

/** The dead share from which a segment is rewritten: a freed byte costs one written byte at most, or seven under pressure. */
const DEAD_SHARE = 1 / 2;
const DEAD_SHARE_PRESSED = 1 / 8;
/** An older run joins a newer one of at least half its size, so a byte is copied a logarithmic number of times. */
const MERGE_RATIO = 2;
/** Bounds the reading for one run. */
const RUN_SEGMENTS_MAX = 32;
/** Packed segments can be tiny for what they have. These bound the memory and the time of a merge. */
const RUN_BLOCKS_MAX = 450_000;
const RUN_UNPACKED_BYTES_MAX = 256 * 1024 * 1024;

export interface Run {
  readonly segments: readonly SealedSegment[];
  readonly basePosition: number;
  readonly lastPosition: number;
  readonly totalBytes: number;
  readonly liveBytes: number;
  /** Estimates for the live part. */
  readonly blocks: number;
  readonly unpackedBytes: number;
  readonly isDue: boolean;
  /** It is due because of its dead bytes. */
  readonly isWasteful: boolean;
  /** Its copy is packed. */
  readonly isPacked: boolean;
}

export interface RunLimits {
  /** Room is short, or the files exceed the node's limit. */
  readonly isPressed: boolean;
  readonly mayPack: boolean;
  /** The live bytes and the positions of a run of several segments. */
  readonly bytesMax: number;
  readonly spanMax: number;
}

export function isWasteful(usage: Usage, isPressed: boolean): boolean {
  const { total, deleted } = usage;
  const dead = total - liveBytes(usage);
  return dead >= total * DEAD_SHARE || (isPressed ? dead : deleted) >= total * DEAD_SHARE_PRESSED;
}

export function runOf(
  segment: SealedSegment,
  usage: Usage,
  { hasWaste, isToPack }: { readonly hasWaste: boolean; readonly isToPack: boolean },
): Run {
  const liveShare = liveBytes(usage) / usage.total;
  return {
    segments: [segment],
    basePosition: segment.basePosition,
    lastPosition: segment.lastPosition,
    totalBytes: usage.total,
    liveBytes: liveBytes(usage),
    blocks: segment.blocks * liveShare,
    // The dead part of a packed segment may be what did not compress.
    unpackedBytes: segment.unpackedBytes * (segment.isPacked ? 1 : liveShare),
    isDue: hasWaste || isToPack,
    isWasteful: hasWaste,
    isPacked: segment.isPacked || isToPack,
  };
}

/** `usages` has all sealed segments, oldest first. The runs that free most for each written byte come first. */
export function chooseRuns(usages: ReadonlyMap<SealedSegment, Usage>, limits: RunLimits): Run[] {
  const runs: Run[] = [];
  for (const [segment, usage] of usages) {
    const isToPack = limits.mayPack && segment.isWorthPacking === true;
    let run = runOf(segment, usage, { hasWaste: isWasteful(usage, limits.isPressed), isToPack });
    for (let older = runs.at(-1); older !== undefined && mayJoin(older, run, limits); older = runs.at(-1)) {
      runs.pop();
      run = {
        segments: [...older.segments, ...run.segments],
        basePosition: older.basePosition,
        lastPosition: run.lastPosition,
        totalBytes: older.totalBytes + run.totalBytes,
        liveBytes: older.liveBytes + run.liveBytes,
        blocks: older.blocks + run.blocks,
        unpackedBytes: older.unpackedBytes + run.unpackedBytes,
        isDue: true,
        isWasteful: older.isWasteful || run.isWasteful,
        isPacked: older.isPacked || run.isPacked,
      };
    }
    runs.push(run);
  }
  return runs.filter((run) => run.isDue && isSound(run)).sort((a, b) => costOf(a) - costOf(b));
}

/** Dead bytes go first, since a disk may be waiting for their room. Packing comes next, and merging packed segments frees least. */
function costOf(run: Run): number {
  const share = run.liveBytes / run.totalBytes;
  if (run.isWasteful) return share;
  return share + (run.segments.every(({ isPacked }) => isPacked) ? 2 : 1);
}

export function isSound({ segments }: Run): boolean {
  return !segments.some(({ isDamaged }) => isDamaged);
}

function mayJoin(older: Run, newer: Run, { bytesMax, spanMax }: RunLimits): boolean {
  const isSmallEnough =
    older.blocks + newer.blocks <= RUN_BLOCKS_MAX &&
    older.unpackedBytes + newer.unpackedBytes <= RUN_UNPACKED_BYTES_MAX;
  return (
    (isSmallEnough || !(older.isPacked || newer.isPacked)) &&
    isSound(older) &&
    isSound(newer) &&
    (older.isDue || older.liveBytes <= newer.liveBytes * MERGE_RATIO) &&
    older.liveBytes + newer.liveBytes <= bytesMax &&
    older.segments.length + newer.segments.length <= RUN_SEGMENTS_MAX &&
    newer.lastPosition - older.basePosition <= spanMax
  );
}
