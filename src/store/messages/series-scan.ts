/**
 * Reads a topic's messages from disk and aggregates them into the time buckets of a time series. This can run
 * in a worker thread, so that the main thread receives only the aggregates and does not decode the messages.
 */
import { limits } from "../../base/limits/limits.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import type { ScanQuery } from "../message-store.js";
import { type AggregatedPage, aggregatePages, type ScanPlan } from "../series/scan.js";
import type { BlockEntry } from "./block.js";
import { type BlockFile, readBlocks } from "./block-reader.js";
import { peekPieceRecord } from "./piece.js";
import type { SegmentCatalog, StorePorts } from "./segment-catalog.js";
import { SharedReads } from "./shared-reads.js";

/**
 * Approximate limits on the data that one worker-thread task aggregates for a time series. The number of
 * blocks of messages is limited too, because an index entry for each must be copied to the thread.
 */
const JOB_MAX = { messages: 50_000, bytes: 4 * 1024 * 1024, blocks: 2_000 } as const;
const BLOCKS_PER_READ = 16;

export interface ScanJob extends ScanQuery {
  readonly path: string;
  readonly isCompressed: boolean;
  readonly blocks: readonly BlockEntry[];
  readonly plan: ScanPlan;
}

const bytesOf = ({ compressed, length }: BlockEntry): number => compressed?.recordBytes ?? length;

/**
 * Selects the next blocks of a topic's messages for a worker thread to aggregate into a time series. They
 * follow the position `after`, and all come from one segment. Returns `null` if they total less than
 * `bytesMin`, which is too little to justify the thread.
 */
export async function nextBlocks(
  catalog: SegmentCatalog,
  { topicId, after, through }: ScanQuery,
  bytesMin: number,
): Promise<Pick<ScanJob, "path" | "isCompressed" | "blocks"> | null> {
  for (const segment of catalog.between(after, through)) {
    if (segment.kind === "sealed" && !segment.marks.mayHave(topicId)) continue;
    const found = await catalog.use(segment, async ({ path, index }) => {
      const all = await index.blocks(topicId, after, Math.min(JOB_MAX.messages, through - after));
      let bytes = 0;
      const blocks = all.slice(0, JOB_MAX.blocks).filter((block) => {
        if (block.firstPosition > through || bytes >= JOB_MAX.bytes) return false;
        bytes += bytesOf(block);
        return true;
      });
      return { path, isCompressed: index.isCompressed, blocks, bytes };
    });
    if (found.blocks.length > 0) return found.bytes < bytesMin ? null : found;
  }
  return null;
}

/**
 * Reads the blocks of messages listed in `job`, and aggregates them into the time buckets of a time series.
 * Throws `store_corrupt` if the file does not contain those blocks intact. That means either damage, or that
 * compaction has replaced the file since they were listed.
 */
export async function scanBlocks(
  { disk, scheduler }: StorePorts,
  job: ScanJob,
): Promise<readonly AggregatedPage[]> {
  const file = await disk.open(job.path, "read");
  const source = { path: job.path, index: job, reads: new SharedReads(file), pieces: undefined };
  return aggregatePages(pagesOf(source, job), job.plan, scheduler).finally(() => file.close());
}

async function* pagesOf(
  source: BlockFile,
  { blocks, topicId, after, through }: ScanJob,
): AsyncIterable<readonly StoredMessage[]> {
  const topic = { id: topicId, name: "" };
  const waiting: StoredMessage[] = [];
  const take = (message: StoredMessage): number => waiting.push(message);
  for (let at = 0; at < blocks.length; at += BLOCKS_PER_READ) {
    const some = blocks.slice(at, at + BLOCKS_PER_READ);
    await readBlocks(source, some, (decode) => decode(topic, after, through, take), peekPieceRecord);
    while (waiting.length >= limits.historyLimitMax) yield waiting.splice(0, limits.historyLimitMax);
  }
  yield waiting;
}
