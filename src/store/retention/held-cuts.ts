/**
 * Chooses which held messages to drop when they exceed their byte limit. A message is held if it is beyond
 * retention but a session, shared subscription or consumer still needs it.
 */
import type { HeldTable, RetentionPolicy } from "../message-store.js";
import { type BlockEntry, diskBytesOf } from "../messages/block.js";
import type { Segment, SegmentCatalog } from "../messages/segment-catalog.js";
import type { StoredTopicState, TopicTable } from "../messages/topic-table.js";
import type { Qos0Scans, ScanRange } from "./qos0-scan.js";
import { visitTopics } from "./segment-usage.js";

/**
 * When subscribers' backlogs take too much disk space, their sizes are tabulated to choose what to drop. The
 * table has a row per topic and a column per range of segment files. The number of columns is capped to keep
 * it within `CELLS_MAX` cells, but that cap is always between `SPANS_MIN` and `SPANS_MAX`.
 */
const CELLS_MAX = 1_000_000;
const SPANS_MIN = 8;
const SPANS_MAX = 128;
/**
 * The highest supported rank. Ranks decide which unread messages are dropped first when sessions' backlogs
 * use too much disk space. A rank is multiplied by up to `SPANS_MAX` to form a sort key, and this cap keeps
 * the product a safe integer.
 */
const RANK_MAX = 2 ** 44;

interface HeldParts {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly qos0Scans: Qos0Scans;
}

/**
 * A range of a topic's positions that is beyond retention, and is kept only because a session or consumer
 * needs it.
 */
export interface HeldRange {
  readonly state: StoredTopicState;
  readonly above: number;
  readonly through: number;
  /**
   * No session or consumer needs the topic's QoS 0 messages up to this position, so compaction may remove
   * them.
   */
  readonly qos0Through: number;
  /** Whether this range of a topic's unread messages is known to contain only QoS 0 messages. */
  readonly isQos0: boolean;
}

export interface HeldExcess {
  readonly ranges: readonly HeldRange[];
  /**
   * The segments with messages kept for sessions or consumers, oldest first, each with the bytes that
   * dropping those messages would free.
   */
  readonly segments: readonly { readonly segment: Segment; readonly bytes: number }[];
  readonly excessBytes: number;
}

interface Measured {
  readonly table: HeldTable;
  /**
   * How many bytes of disk space are freed per byte of unread messages dropped. For example, the value is 10
   * if 1 MB of unread messages is all that keeps a 10 MB file from being deleted. Adjacent files are measured
   * together, and the array has one value for each such range of files.
   */
  readonly worths: readonly number[];
  /**
   * The bytes of QoS 0 messages that are past retention and that no session or consumer needs, by segment
   * number. They are counted separately from the messages that are still needed, because they are dropped
   * first.
   */
  readonly qos0Bytes: ReadonlyMap<number, number>;
  /**
   * By how many bytes the backlogs of sessions and consumers still exceed their disk limit once the QoS 0
   * messages that nobody needs are removed.
   */
  readonly excessBytes: number;
}

/**
 * Decides which unread messages to drop when the backlogs of sessions and consumers exceed their disk limit.
 *
 * QoS 0 messages that would not be delivered anyway go first; `qos0Bytes` in the result has their size per
 * segment. If that is not enough, the callback `rank` chooses among the other messages. `cuts` then maps a
 * topic id to the last position to drop.
 */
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
  // Decide how many unread messages must be dropped to free `excessBytes`. Messages with a higher score
  // (`orderOf`) are dropped first, so binary search for the highest cutoff score that frees enough. Unlike a
  // sort, this search can pause to let the event loop run.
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

/**
 * Measures the messages in a segment that are past their retention, but are kept for sessions or consumers.
 * `rangeOf` gives their positions in each topic. Reports the bytes that still have to be delivered to
 * `addNeeded`. Returns the remaining bytes, which are QoS 0 messages that nobody will receive.
 */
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
