/** Chooses the held messages that go when sessions, shares and consumers together hold too much. */
import type { HeldTable, RetentionPolicy } from "../message-store.js";
import { type BlockEntry, diskBytesOf } from "../messages/block.js";
import type { Segment, SegmentCatalog } from "../messages/segment-catalog.js";
import type { TopicState, TopicTable } from "../messages/topic-table.js";
import type { Qos0Scans, ScanRange } from "./qos0-scan.js";
import { visitTopics } from "./segment-usage.js";

/** A span is one segment, or several where the table would else be too large. */
const CELLS_MAX = 1_000_000;
const SPANS_MIN = 8;
const SPANS_MAX = 128;
/** Keeps a rank and its span together within a safe integer. */
const RANK_MAX = 2 ** 44;

interface HeldParts {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly qos0Scans: Qos0Scans;
}

/** The positions of a topic that only a hold keeps. */
export interface HeldRange {
  readonly state: TopicState;
  readonly above: number;
  readonly through: number;
  /** A rewrite may remove the QoS 0 messages up to this position. */
  readonly qos0Through: number;
  /** All its messages are known to have QoS 0. */
  readonly isQos0: boolean;
}

export interface HeldExcess {
  readonly ranges: readonly HeldRange[];
  /** Oldest first, each with the bytes that it would free without holds. */
  readonly segments: readonly { readonly segment: Segment; readonly bytes: number }[];
  readonly excessBytes: number;
}

interface Measured {
  readonly table: HeldTable;
  /** For each span, the bytes of disk that one byte of the table frees, with headers and dead bytes. */
  readonly worths: readonly number[];
  /** By segment number, the bytes of QoS 0 messages that no reader needs. The table leaves them out. */
  readonly qos0Bytes: ReadonlyMap<number, number>;
  /** The excess without those messages. */
  readonly excessBytes: number;
}

/** `cuts` has by topic id the position up to which held messages go. Unneeded QoS 0 messages go first. */
export async function cutsOfHeld(
  parts: HeldParts,
  excess: HeldExcess,
  rank: RetentionPolicy["rankHeld"],
): Promise<Pick<Measured, "qos0Bytes"> & { readonly cuts: ReadonlyMap<number, number> }> {
  parts.qos0Scans.beginRound();
  const measured = await measure(parts, excess);
  const mustCut = measured.excessBytes > 0 && !parts.qos0Scans.isUnfinished;
  const cuts = mustCut ? await cutsByRank(parts.catalog, measured, rank) : new Map<number, number>();
  return { cuts, qos0Bytes: measured.qos0Bytes };
}

async function cutsByRank(
  catalog: SegmentCatalog,
  { table, worths, excessBytes }: Measured,
  rank: RetentionPolicy["rankHeld"],
): Promise<Map<number, number>> {
  const { topicIds, ends, bytes } = table;
  const spans = ends.length;
  const ranks = await rank?.(table);
  const orderOf = (cell: number): number =>
    (Math.min(ranks?.[cell] ?? 0, RANK_MAX) + 1) * spans - (cell % spans);
  const freedFrom = (order: number): number => {
    let freed = 0;
    for (let cell = 0; cell < bytes.length; cell += 1)
      if (bytes[cell] !== 0 && orderOf(cell) >= order)
        freed += (bytes[cell] ?? 0) * (worths[cell % spans] ?? 0);
    return Math.round(freed);
  };
  // Bisection finds the last cell that has to go, and unlike a sort it can pause.
  let low = 0;
  let high = (RANK_MAX + 1) * spans;
  while (low < high) {
    const middle = low + Math.ceil((high - low) / 2);
    if (freedFrom(middle) >= excessBytes) low = middle;
    else high = middle - 1;
    if (catalog.scheduler.isDue()) await catalog.scheduler.nextTurn();
  }
  const cuts = new Map<number, number>();
  for (const [row, topicId] of topicIds.entries()) {
    const cut = ends.findLast(
      (_, span) => bytes[row * spans + span] !== 0 && orderOf(row * spans + span) >= low,
    );
    if (cut !== undefined) cuts.set(topicId, cut);
    if (catalog.scheduler.isDue()) await catalog.scheduler.nextTurn();
  }
  return cuts;
}

async function measure(parts: HeldParts, { ranges, segments, excessBytes }: HeldExcess): Promise<Measured> {
  const spansMax = Math.min(SPANS_MAX, Math.max(SPANS_MIN, Math.floor(CELLS_MAX / ranges.length)));
  const perSpan = Math.ceil(segments.length / spansMax);
  const spans = Math.ceil(segments.length / perSpan);
  const rows = new Map<number, number>();
  for (const [row, { state }] of ranges.entries()) rows.set(state.ref.id, row);
  const rangeOf = (topicId: number): HeldRange | undefined => ranges[rows.get(topicId) ?? ranges.length];
  const bytes = new Float64Array(ranges.length * spans);
  const ends: number[] = [];
  const worths: number[] = [];
  const qos0Bytes = new Map<number, number>();
  let freedBytes = 0;
  for (let span = 0; span < spans; span += 1) {
    let counted = 0;
    let onDisk = 0;
    for (const part of segments.slice(span * perSpan, (span + 1) * perSpan)) {
      let needed = 0;
      const unneeded = await measureSegment(parts, part.segment, rangeOf, (topicId, more) => {
        const cell = (rows.get(topicId) ?? 0) * spans + span;
        bytes[cell] = (bytes[cell] ?? 0) + more;
        needed += more;
      });
      const freed = unneeded === 0 ? 0 : (part.bytes * unneeded) / (needed + unneeded);
      qos0Bytes.set(part.segment.number, unneeded);
      freedBytes += freed;
      counted += needed;
      onDisk += part.bytes - freed;
      ends[span] = part.segment.lastPosition;
    }
    worths.push(counted === 0 ? 0 : onDisk / counted);
  }
  const qos0Topics = new Set(ranges.filter(({ isQos0 }) => isQos0).map(({ state }) => state.ref.id));
  const table = { topicIds: [...rows.keys()], ends, bytes, qos0Topics };
  return { table, worths, qos0Bytes, excessBytes: excessBytes - Math.ceil(freedBytes) };
}

/** Passes the held bytes that readers need to `addNeeded`, and returns the sum of the other held bytes. */
async function measureSegment(
  { catalog, table, qos0Scans }: HeldParts,
  segment: Segment,
  rangeOf: (topicId: number) => HeldRange | undefined,
  addNeeded: (topicId: number, bytes: number) => void,
): Promise<number> {
  const mixed = new Map<number, ScanRange>();
  const visit = (id: number, blocks: readonly BlockEntry[]): void => {
    const range = rangeOf(id);
    if (range === undefined) return;
    const { state, above, through, qos0Through } = range;
    const mayHaveQos0 = table.qos0.mayHaveQos0(state, Math.max(above, segment.basePosition));
    const diskBytes = mayHaveQos0 ? bytesBetween(blocks, above, qos0Through) : 0;
    if (diskBytes > 0) mixed.set(id, { above, through: qos0Through, diskBytes });
    addNeeded(id, bytesBetween(blocks, above, through) - diskBytes);
  };
  const reading = catalog.use(segment, async (handle) => {
    await visitTopics(catalog.scheduler, handle.index, (id) => rangeOf(id) !== undefined, visit);
    return qos0Scans.measure(segment, handle, mixed);
  });
  const ratioOf = await catalog.suspects.unlessDamaged(reading);
  let unneeded = 0;
  await catalog.scheduler.each(mixed, ([id, { diskBytes }]) => {
    const qos0 = diskBytes * (ratioOf?.(id) ?? 0);
    addNeeded(id, diskBytes - qos0);
    unneeded += qos0;
  });
  return unneeded;
}

function bytesBetween(blocks: readonly BlockEntry[], above: number, through: number): number {
  let bytes = 0;
  for (const block of blocks) bytes += Math.max(0, diskBytesOf(block, above) - diskBytesOf(block, through));
  return bytes;
}
