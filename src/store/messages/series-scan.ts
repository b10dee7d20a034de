/**
 * Reads many messages of one topic from disk in a maintenance task, for a time series or its summaries. The
 * main thread only lists the blocks to read, and does not decode the messages.
 */
import { firstIndex } from "../../../common/search.js";
import { limits } from "../../base/limits/limits.js";
import { zoneNamed } from "../../config/zone.js";
import type { StoredMessage } from "../../state-machine/message.js";
import { dateIn } from "../../state-machine/stream/calendar.js";
import { LocalTime } from "../series/local-time.js";
import { type PositionRange, type ScannedPage, type ScanPlan, scanPage } from "../series/scan.js";
import type { BlockEntry } from "./block.js";
import { readBlocks } from "./block-reader.js";
import { peekPieceRecord } from "./piece.js";
import type { SegmentCatalog, StorePorts } from "./segment-catalog.js";
import { SharedReads } from "./shared-reads.js";

/**
 * Approximate limits on the data that one task reads. The number of blocks of messages is limited too,
 * because an index entry for each must be copied to the thread.
 */
const JOB_MAX = { messages: 32_000, bytes: 4 * 1024 * 1024, blocks: 2_000 } as const;
const BLOCKS_PER_READ = 32;

/** The blocks that hold a topic's messages in `ranges`, up to the position `next`. */
export interface BlockList {
  readonly topicId: number;
  readonly ranges: readonly PositionRange[];
  readonly files: { readonly path: string; readonly isCompressed: boolean; readonly blocks: BlockEntry[] }[];
  next: number;
  blocks: number;
  messages: number;
  /** The uncompressed size of the blocks. */
  bytes: number;
  /** Whether the list has reached the limits of one task, so that more blocks may follow on disk. */
  isFull: boolean;
}

/** Lists the first blocks with messages of a topic in `ranges`, which are sorted and do not overlap. */
export async function nextBlocks(
  catalog: SegmentCatalog,
  topicId: number,
  ranges: readonly PositionRange[],
): Promise<BlockList> {
  const next = ranges[0]?.after ?? 0;
  const through = ranges.at(-1)?.through ?? 0;
  const list: BlockList = {
    topicId,
    ranges,
    files: [],
    next,
    blocks: 0,
    messages: 0,
    bytes: 0,
    isFull: false,
  };
  // Note now where each segment ends, because the active one grows while the others are listed.
  const segments = catalog.between(next, through).map((it) => [it, it.lastPosition] as const);
  for (const [segment, end] of segments) {
    const mayHave = segment.kind === "active" || segment.marks.mayHave(topicId);
    if (mayHave && startAbove(ranges, list.next) < end)
      await catalog.use(segment, async ({ path, index }) => {
        const blocks: BlockEntry[] = [];
        while (!list.isFull && startAbove(ranges, list.next) < end) {
          const after = startAbove(ranges, list.next);
          const found = await index.blocks(topicId, after, Math.min(JOB_MAX.messages, through - after));
          if (found.length === 0) break;
          for (const block of found) if (!list.isFull && addBlock(list, block)) blocks.push(block);
          if (catalog.scheduler.isDue()) await catalog.scheduler.nextTurn();
        }
        if (blocks.length > 0) list.files.push({ path, isCompressed: index.isCompressed, blocks });
      });
    if (list.isFull) break;
    list.next = Math.max(list.next, end);
  }
  list.next = Math.min(list.next, through);
  return list;
}

/** Returns the position after which `ranges` continue above `position`, or Infinity if they do not. */
function startAbove(ranges: readonly PositionRange[], position: number): number {
  const range = ranges[firstIndex(ranges, ({ through }) => through > position)];
  return Math.max(position, range?.after ?? Number.POSITIVE_INFINITY);
}

/** Moves the end of `list` past `block`. Counts the block and returns true if it overlaps a wanted range. */
function addBlock(list: BlockList, block: BlockEntry): boolean {
  list.next = block.lastPosition;
  if (startAbove(list.ranges, block.firstPosition - 1) >= block.lastPosition) return false;
  list.blocks += 1;
  list.messages += block.messages;
  list.bytes += block.compressed?.recordBytes ?? block.length;
  list.isFull =
    list.blocks >= JOB_MAX.blocks || list.messages >= JOB_MAX.messages || list.bytes >= JOB_MAX.bytes;
  return true;
}

/**
 * Reads the listed messages in pages, none of which spans two ranges. Throws `store_corrupt` if a file does
 * not contain its blocks intact. That means either damage, or that compaction has replaced the file since
 * they were listed.
 */
export async function* listedMessages(
  { disk }: StorePorts,
  { topicId, ranges, files }: BlockList,
): AsyncGenerator<readonly StoredMessage[]> {
  const topic = { id: topicId, name: "" };
  const pages: StoredMessage[][] = [];
  let page: StoredMessage[] = [];
  let pageEnd = 0;
  const take = (message: StoredMessage, { through }: PositionRange): void => {
    if (message.position > pageEnd || page.length === limits.historyLimitMax) {
      page = [];
      pages.push(page);
      pageEnd = through;
    }
    page.push(message);
  };
  const visit: Parameters<typeof readBlocks>[2] = (decode, block) => {
    const from = firstIndex(ranges, ({ through }) => through >= block.firstPosition);
    const to = firstIndex(ranges, ({ after }) => after >= block.lastPosition);
    for (const range of ranges.slice(from, to))
      decode(topic, range.after, range.through, (message) => take(message, range));
  };
  for (const { path, isCompressed, blocks } of files) {
    const file = await disk.open(path, "read");
    const source = { path, index: { isCompressed }, reads: new SharedReads(file), pieces: undefined };
    try {
      for (let at = 0; at < blocks.length; at += BLOCKS_PER_READ) {
        await readBlocks(source, blocks.slice(at, at + BLOCKS_PER_READ), visit, peekPieceRecord);
        yield* pages.splice(0, pages.length - 1);
      }
    } finally {
      await file.close();
    }
  }
  yield* pages;
}

/** Extracts the readings of a time series from the listed messages. */
export async function scanBlocks(
  ports: StorePorts,
  { list, plan }: { readonly list: BlockList; readonly plan: ScanPlan },
): Promise<readonly ScannedPage[]> {
  const local = new LocalTime(plan.zone === undefined ? null : zoneNamed(plan.zone));
  const dates = { dateOf: (timeMs: number) => dateIn(plan.dates, timeMs) };
  const around = { local, dates, nowMs: plan.nowMs, scheduler: ports.scheduler };
  const pages: ScannedPage[] = [];
  for await (const messages of listedMessages(ports, list)) {
    const page = await scanPage(messages, plan, around);
    if (page !== null) pages.push(page);
  }
  return pages;
}
