/**
 * Reads many messages of one topic from disk in a maintenance task, for a time series or its summaries. The
 * main thread only lists the blocks to read, and does not decode the messages.
 */
import type { DiskFile } from "../../../../common/disk.ts";
import { firstIndex } from "../../../../common/search.ts";
import { limits } from "../../../base/limits/limits.ts";
import { zoneNamed } from "../../../config/zone.ts";
import type { StoredMessage, TopicRef } from "../../../state-machine/message.ts";
import { dateIn } from "../../../state-machine/stream/calendar.ts";
import { LocalTime } from "../../series/local-time.ts";
import { MessageView } from "../../series/message-view.ts";
import { PageCollector } from "../../series/page-collector.ts";
import type { PositionRange, ScannedPage, ScanPlan } from "../../series/scan.ts";
import type { BlockEntry } from "../format/block.ts";
import { type EncodedRecord, peekPieceRecord, viewPieceRecord } from "../format/piece.ts";
import type { SegmentCatalog, StorePorts } from "../segments/segment-catalog.ts";
import { SharedReads } from "../segments/shared-reads.ts";
import { type BlockFile, type Decode, readBlocksAs } from "./block-reader.ts";

/**
 * Approximate limits on the data that one task reads. The number of blocks of messages is limited too,
 * because an index entry for each must be copied to the thread.
 */
const JOB_MAX = { messages: 32_000, bytes: 4 * 1024 * 1024, blocks: 2_000 } as const;
const BLOCKS_PER_READ = 256;
const BLOCKS_PER_STEP = 32;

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
 * Passes each listed message to `take`, with the end of its range, and yields after every few blocks. The
 * records of compressed files are converted by `messageOf`.
 *
 * Throws `store_corrupt` if a file does not contain its blocks intact. That means either damage, or that
 * compaction has replaced the file since they were listed.
 */
async function* readListed<Packed>(
  { disk }: StorePorts,
  { topicId, ranges, files }: BlockList,
  messageOf: (record: EncodedRecord, topic: TopicRef) => Packed,
  take: (message: StoredMessage | Packed, rangeEnd: number) => void,
): AsyncGenerator<void> {
  const topic = { id: topicId, name: "" };
  const visit = (decode: Decode<Packed>, block: BlockEntry): void => {
    const from = firstIndex(ranges, ({ through }) => through >= block.firstPosition);
    const to = firstIndex(ranges, ({ after }) => after >= block.lastPosition);
    for (const { after, through } of ranges.slice(from, to))
      decode(topic, after, through, (message) => take(message, through));
  };
  for (const { path, isCompressed, blocks } of files) {
    await using file = await disk.open(path, "read");
    for (let from = 0; from < blocks.length; from += BLOCKS_PER_READ) {
      const some = blocks.slice(from, from + BLOCKS_PER_READ);
      const source = {
        path,
        index: { isCompressed },
        reads: await readAhead(file, some),
        pieces: undefined,
      };
      for (let at = 0; at < some.length; at += BLOCKS_PER_STEP)
        yield await readBlocksAs(source, some.slice(at, at + BLOCKS_PER_STEP), visit, messageOf);
    }
  }
}

/** Reads `blocks` into memory together, because a call to the disk costs more than decompressing a block. */
async function readAhead(file: DiskFile, blocks: readonly BlockEntry[]): Promise<BlockFile["reads"]> {
  const reads = new SharedReads(file);
  const bodies = await Promise.all(blocks.map(({ offset, length }) => reads.read(offset, length)));
  const byOffset = new Map(blocks.map(({ offset }, at) => [offset, bodies[at]]));
  return { read: async (offset, length) => byOffset.get(offset) ?? reads.read(offset, length) };
}

/** Reads the listed messages in batches of the same size, except for the last. See `readListed`. */
export async function* listedMessages(
  ports: StorePorts,
  list: BlockList,
): AsyncGenerator<readonly StoredMessage[]> {
  const messages: StoredMessage[] = [];
  for await (const _ of readListed(ports, list, peekPieceRecord, (message) => messages.push(message)))
    while (messages.length >= limits.historyLimitMax) yield messages.splice(0, limits.historyLimitMax);
  if (messages.length > 0) yield messages;
}

/** Extracts the readings of a time series from the listed messages, in pages that lie within one range. */
export async function scanBlocks(
  ports: StorePorts,
  { list, plan }: { readonly list: BlockList; readonly plan: ScanPlan },
): Promise<readonly ScannedPage[]> {
  const { scheduler } = ports;
  const local = new LocalTime(plan.zone === undefined ? null : zoneNamed(plan.zone));
  const dates = { dateOf: (timeMs: number) => dateIn(plan.dates, timeMs) };
  const collector = new PageCollector(plan, { local, dates, nowMs: plan.nowMs, scheduler });
  const view = new MessageView();
  const pages: ScannedPage[] = [];
  let pageEnd = 0;
  const take = (message: StoredMessage | MessageView, rangeEnd: number): void => {
    const isFull = rangeEnd !== pageEnd || collector.messages === limits.historyLimitMax;
    if (isFull && collector.messages > 0) pages.push(collector.takePage());
    pageEnd = rangeEnd;
    collector.add(message instanceof MessageView ? message : view.of(message));
  };
  for await (const _ of readListed(ports, list, (record) => viewPieceRecord(record, view), take))
    if (scheduler.isDue()) await scheduler.nextTurn();
  return collector.messages > 0 ? [...pages, collector.takePage()] : pages;
}
