/** Chooses the held messages that go when sessions, shares and consumers together hold too much. */
import type { HeldTable, RetentionPolicy } from "../message-store.js";
import { diskBytesOf } from "../messages/block.js";
import type { Segment, SegmentCatalog } from "../messages/segment-catalog.js";
import { visitTopics } from "./segment-usage.js";

/** A span is one segment, or several where the table would else be too large. */
const CELLS_MAX = 1_000_000;
const SPANS_MIN = 8;
const SPANS_MAX = 128;
/** Keeps a rank and its span together within a safe integer. */
const RANK_MAX = 2 ** 44;

export interface HeldExcess {
  /** The positions of each topic that only a hold keeps. */
  readonly ranges: readonly { readonly topicId: number; readonly above: number; readonly through: number }[];
  /** Oldest first, each with the bytes that it would free without holds. */
  readonly segments: readonly { readonly segment: Segment; readonly bytes: number }[];
  readonly excessBytes: number;
}

/** By topic id, the position up to which held messages go. */
export async function cutsOfHeld(
  catalog: SegmentCatalog,
  excess: HeldExcess,
  rank: RetentionPolicy["rankHeld"],
): Promise<Map<number, number>> {
  const { table, worths } = await measure(catalog, excess);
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
  let [low, high] = [0, (RANK_MAX + 1) * spans];
  while (low < high) {
    const middle = low + Math.ceil((high - low) / 2);
    if (freedFrom(middle) >= excess.excessBytes) low = middle;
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

/** `worths` says for each span how many bytes of disk one byte of the table frees, with headers and dead bytes. */
async function measure(
  catalog: SegmentCatalog,
  { ranges, segments }: HeldExcess,
): Promise<{ readonly table: HeldTable; readonly worths: readonly number[] }> {
  const spansMax = Math.min(SPANS_MAX, Math.max(SPANS_MIN, Math.floor(CELLS_MAX / ranges.length)));
  const perSpan = Math.ceil(segments.length / spansMax);
  const spans = Math.ceil(segments.length / perSpan);
  const rows = new Map<number, number>();
  for (const [row, { topicId }] of ranges.entries()) rows.set(topicId, row);
  const bytes = new Float64Array(ranges.length * spans);
  const ends: number[] = [];
  const worths: number[] = [];
  for (let span = 0; span < spans; span += 1) {
    let [counted, onDisk] = [0, 0];
    for (const part of segments.slice(span * perSpan, (span + 1) * perSpan)) {
      const reading = catalog.use(part.segment, ({ index }) =>
        visitTopics(
          catalog.scheduler,
          index,
          (id) => rows.has(id),
          (id, blocks) => {
            const row = rows.get(id) ?? 0;
            const { above = 0, through = 0 } = ranges[row] ?? {};
            for (const block of blocks) {
              const held = Math.max(0, diskBytesOf(block, above) - diskBytesOf(block, through));
              bytes[row * spans + span] = (bytes[row * spans + span] ?? 0) + held;
              counted += held;
            }
          },
        ),
      );
      await catalog.suspects.unlessDamaged(reading);
      onDisk += part.bytes;
      ends[span] = part.segment.lastPosition;
    }
    worths.push(counted === 0 ? 0 : onDisk / counted);
  }
  return { table: { topicIds: [...rows.keys()], ends, bytes }, worths };
}
