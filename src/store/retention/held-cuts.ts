/**
 * Chooses which held messages to drop when they exceed their byte limit. A message is held if it is beyond
 * retention but a session, shared subscription or consumer still needs it.
 */

import type { PositionRange } from "../../state-machine/dead-letters/dead-letters.ts";
import { type BlockEntry, diskBytesOf } from "../messages/format/block.ts";
import type { StoredTopicState, TopicTable } from "../messages/memory/topic-table.ts";
import type { Segment, SegmentCatalog } from "../messages/segments/segment-catalog.ts";
import type { HeldTable, Holders, RetentionPolicy } from "../retention-store.ts";
import type { HeldOmission } from "./omissions.ts";
import type { Qos0Scans, ScanRange } from "./qos0-scan.ts";
import { visitTopics } from "./segment-usage.ts";

/**
 * When subscribers' backlogs take too much disk space, their sizes are tabulated to choose what to drop. The
 * table has up to two rows per topic, and a column per range of segment files. The columns are capped to keep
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

/** Whose messages a row of the table has. Lossless consumers share the rows of the others. */
type RowHolders = Exclude<Holders, "lossless">;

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
  /** Up to this position, the range has nothing for sessions or shared subscriptions. */
  readonly sessionsAbove: number;
  /** Up to this position, the range has nothing for consumers, so nobody needs its QoS 0 messages. */
  readonly consumersAbove: number;
  /** A lossless consumer needs the messages after this position, so none of them may be dropped. */
  readonly losslessAbove: number;
  /**
   * The older messages that stay for a full backlog, if there are any. Nobody needs those from there to `above`, and
   * the topic can lose messages only through a rewrite.
   */
  readonly pinned?: PositionRange;
}

export interface HeldExcess {
  readonly ranges: readonly HeldRange[];
  /**
   * The segments with messages kept for sessions or consumers, oldest first, each with the bytes that
   * dropping those messages would free.
   */
  readonly segments: readonly { readonly segment: Segment; readonly bytes: number }[];
  readonly excessBytes: number;
  /** Whether compaction can remove QoS 0 messages from between others. If not, sessions pay for them too. */
  readonly mayRemoveQos0: boolean;
}

interface HeldCuts {
  /** Maps a topic id to the position up to which the topic loses everything. */
  readonly cuts: ReadonlyMap<number, number>;
  /** What has to go from between needed messages, by topic id. */
  readonly omissions: Map<number, HeldOmission>;
  /** Maps a segment number to the estimated disk bytes of those messages in it. */
  readonly omittedBytes: ReadonlyMap<number, number>;
  /** Maps a topic id to the last position that was chosen, if a lossless consumer keeps it from going. */
  readonly kept: ReadonlyMap<number, number>;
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
   * The bytes of messages that are past retention and that no session or consumer needs, by segment
   * number. They are counted separately from the messages that are still needed, because they are dropped
   * first.
   */
  readonly unneededBytes: ReadonlyMap<number, number>;
  /**
   * By how many bytes the backlogs of sessions and consumers still exceed their disk limit once the
   * messages that nobody needs are removed.
   */
  readonly excessBytes: number;
}

/**
 * Decides which unread messages to drop when the backlogs of sessions and consumers exceed their disk limit.
 *
 * Messages that nobody would receive go first, such as those with QoS 0. If that is not enough, the callback
 * `rank` chooses among the others.
 */
export async function cutsOfHeld(
  parts: HeldParts,
  excess: HeldExcess,
  rank: RetentionPolicy["rankHeld"],
): Promise<HeldCuts> {
  parts.qos0Scans.beginRound();
  const measured = await measure(parts, excess);
  const mustCut = measured.excessBytes > 0 && !parts.qos0Scans.isUnfinished;
  const chosen = mustCut ? await cutsByRank(parts.catalog, measured, rank) : null;
  const cuts = new Map<number, number>();
  const kept = new Map<number, number>();
  const omissions = new Map<number, HeldOmission>();
  const ranges: HeldRange[] = [];
  await parts.catalog.scheduler.each(excess.ranges, (range) => {
    const { state, pinned } = range;
    const { id } = state.ref;
    const ofSessions = Math.min(chosen?.sessions.get(id) ?? 0, range.through);
    const ofConsumers = Math.min(chosen?.consumers.get(id) ?? 0, range.through);
    if (Math.max(ofSessions, ofConsumers) > (pinned?.after ?? range.losslessAbove))
      kept.set(id, Math.max(ofSessions, ofConsumers));
    // A full backlog stays full while the scan is unfinished. Otherwise it would keep all jobs that came since.
    else if (pinned !== undefined && measured.excessBytes > 0 && !mustCut) kept.set(id, pinned.through);
    const consumerCut = Math.min(ofConsumers, range.losslessAbove);
    // Consumers lose everything up to the first message that a session needs, and only QoS 0 after it.
    const cut = Math.max(
      range.above,
      Math.min(ofSessions, range.losslessAbove),
      Math.min(consumerCut, range.sessionsAbove),
    );
    if (cut > range.above && pinned === undefined) cuts.set(id, cut);
    const losesQos0 = excess.mayRemoveQos0 && consumerCut > Math.max(cut, range.consumersAbove);
    let left = losesQos0 ? { ...range, consumersAbove: consumerCut } : range;
    if (pinned !== undefined && cut > range.above) left = startingAbove(left, cut);
    const lostAbove = left.above > range.above ? range.above : range.consumersAbove;
    const qos0 = { qos0Through: left.consumersAbove, lostAbove };
    if (pinned !== undefined) omissions.set(id, { after: pinned.through, through: cut, ...qos0 });
    else if (left.consumersAbove > range.above) omissions.set(id, { after: 0, through: 0, ...qos0 });
    ranges.push(left);
  });
  // Measure again to find the segments with the messages that backlogs lose in a rewrite. The scans are cached.
  const hasLoss = ranges.some((range, at) => range !== excess.ranges[at]);
  const { unneededBytes } = hasLoss ? await measure(parts, { ...excess, ranges }) : measured;
  return { cuts, kept, omissions, omittedBytes: unneededBytes };
}

/** Returns the part of a range that lies above the position `above`. */
export function startingAbove(range: HeldRange, above: number): HeldRange {
  const clamp = (position: number): number => Math.min(range.through, Math.max(above, position));
  return {
    ...range,
    above,
    sessionsAbove: clamp(range.sessionsAbove),
    consumersAbove: clamp(range.consumersAbove),
  };
}

/** Returns the last position to drop from each row of the table, by the row's holders and topic id. */
async function cutsByRank(
  catalog: SegmentCatalog,
  { table, worths, excessBytes }: Measured,
  rank: RetentionPolicy["rankHeld"],
): Promise<Record<RowHolders, Map<number, number>>> {
  const { topicIds, sessionRows, ends, bytes } = table;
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
  const cuts = { sessions: new Map<number, number>(), consumers: new Map<number, number>() };
  for (const [row, topicId] of topicIds.entries()) {
    const cut = ends.findLast(
      (_, span) => bytes[row * spans + span] !== 0 && orderOf(row * spans + span) >= low,
    );
    if (cut !== undefined) cuts[row < sessionRows ? "sessions" : "consumers"].set(topicId, cut);
    if (catalog.scheduler.isDue()) await catalog.scheduler.nextTurn();
  }
  return cuts;
}

async function measure(parts: HeldParts, excess: HeldExcess): Promise<Measured> {
  const { ranges, segments, excessBytes, mayRemoveQos0 } = excess;
  const topicIds: number[] = [];
  const addRows = (isHeld: (range: HeldRange) => boolean): Map<number, number> =>
    new Map(ranges.filter(isHeld).map(({ state: { ref } }) => [ref.id, topicIds.push(ref.id) - 1]));
  const rows = {
    sessions: addRows(({ sessionsAbove, through }) => sessionsAbove < through),
    consumers: addRows(
      ({ consumersAbove, through, pinned }) => consumersAbove < through || pinned !== undefined,
    ),
  };
  const byTopic = new Map(ranges.map((range) => [range.state.ref.id, range]));
  const spansMax = Math.min(SPANS_MAX, Math.max(SPANS_MIN, Math.floor(CELLS_MAX / topicIds.length)));
  const perSpan = Math.ceil(segments.length / spansMax);
  const spans = Math.ceil(segments.length / perSpan);
  const bytes = new Float64Array(topicIds.length * spans);
  const ends: number[] = [];
  const worths: number[] = [];
  const unneededBytes = new Map<number, number>();
  let freedBytes = 0;
  for (let span = 0; span < spans; span += 1) {
    let counted = 0;
    let onDisk = 0;
    for (const part of segments.slice(span * perSpan, (span + 1) * perSpan)) {
      let needed = 0;
      const addNeeded = (holders: RowHolders, topicId: number, more: number): void => {
        const row = rows[holders].get(topicId);
        if (row === undefined) return;
        bytes[row * spans + span] = (bytes[row * spans + span] ?? 0) + more;
        needed += more;
      };
      const unneeded = await measureSegment(parts, part.segment, { byTopic, mayRemoveQos0 }, addNeeded);
      const freed = unneeded === 0 ? 0 : (part.bytes * unneeded) / (needed + unneeded);
      unneededBytes.set(part.segment.number, unneeded);
      freedBytes += freed;
      counted += needed;
      onDisk += part.bytes - freed;
      ends[span] = part.segment.lastPosition;
    }
    worths.push(counted === 0 ? 0 : onDisk / counted);
  }
  const table = { topicIds, sessionRows: rows.sessions.size, ends, bytes };
  return { table, worths, unneededBytes, excessBytes: excessBytes - Math.ceil(freedBytes) };
}

/**
 * Measures the messages in a segment that are past their retention, but are kept for sessions or consumers.
 * `byTopic` gives their positions in each topic. Reports the bytes that still have to be delivered to
 * `addNeeded`. Returns the remaining bytes, which are messages that nobody will receive.
 */
async function measureSegment(
  { catalog, table, qos0Scans }: HeldParts,
  segment: Segment,
  { byTopic, mayRemoveQos0 }: { byTopic: ReadonlyMap<number, HeldRange>; mayRemoveQos0: boolean },
  addNeeded: (holders: RowHolders, topicId: number, bytes: number) => void,
): Promise<number> {
  const mixed = new Map<number, ScanRange & { readonly consumerBytes: number }>();
  let unneeded = 0;
  const visit = (id: number, blocks: readonly BlockEntry[]): void => {
    const range = byTopic.get(id);
    if (range === undefined) return;
    const { state, sessionsAbove: above, consumersAbove, through, pinned } = range;
    if (pinned !== undefined) {
      addNeeded("consumers", id, bytesBetween(blocks, pinned.after, pinned.through));
      unneeded += bytesBetween(blocks, pinned.through, range.above);
    }
    addNeeded("consumers", id, bytesBetween(blocks, range.above, above));
    const diskBytes = bytesBetween(blocks, above, through);
    if (diskBytes === 0) return;
    if (mayRemoveQos0 && table.qos0.mayHaveQos0(state, Math.max(above, segment.basePosition))) {
      const consumerBytes = bytesBetween(blocks, Math.max(above, consumersAbove), through);
      mixed.set(id, { above, through, diskBytes, consumerBytes });
    } else addNeeded("sessions", id, diskBytes);
  };
  const reading = catalog.use(segment, async (handle) => {
    await visitTopics(catalog.scheduler, handle.index, (id) => byTopic.has(id), visit);
    return qos0Scans.measure(segment, handle, mixed);
  });
  const ratioOf = await catalog.suspects.unlessDamaged(reading);
  await catalog.scheduler.each(mixed, ([id, { diskBytes, consumerBytes }]) => {
    const qos0Ratio = ratioOf?.(id) ?? 0;
    addNeeded("sessions", id, diskBytes * (1 - qos0Ratio));
    addNeeded("consumers", id, consumerBytes * qos0Ratio);
    unneeded += (diskBytes - consumerBytes) * qos0Ratio;
  });
  return unneeded;
}

function bytesBetween(blocks: readonly BlockEntry[], above: number, through: number): number {
  let bytes = 0;
  for (const block of blocks) bytes += Math.max(0, diskBytesOf(block, above) - diskBytesOf(block, through));
  return bytes;
}
