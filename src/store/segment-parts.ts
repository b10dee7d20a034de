/**
 * Creates and connects the components of an open segment store. Each `SegmentStore.open` makes a new set.
 */

import type { Disk } from "../../common/disk.ts";
import type { Scheduler } from "../../common/scheduler.ts";
import type { LoadedCache } from "./catalog-cache/loading.ts";
import { CatalogCache } from "./catalog-cache/saving.ts";
import type { MaintenanceRunner } from "./maintenance.ts";
import type { ReadableStore, StoreMark } from "./message-store.ts";
import { ROW_BYTES } from "./messages/format/block.ts";
import { RecentMessages } from "./messages/memory/recent-messages.ts";
import type { TopicTable } from "./messages/memory/topic-table.ts";
import { CompressedScan, decompressRange } from "./messages/reading/compressed-scan.ts";
import { HistorySearch } from "./messages/reading/history-search.ts";
import { SegmentReader } from "./messages/reading/segment-reader.ts";
import type { TrimsFile } from "./messages/recovery/recovery.ts";
import type { SegmentCatalog } from "./messages/segments/segment-catalog.ts";
import { SegmentWriter } from "./messages/writing/segment-writer.ts";
import { SegmentRepairs } from "./repair/segment-repairs.ts";
import type { RepairableStore, Repairs } from "./repairs.ts";
import type { CompressionSizes } from "./retention/compressor.ts";
import { Reclaimer, type ReclaimerParts } from "./retention/reclaimer.ts";
import { SegmentUsage } from "./retention/segment-usage.ts";
import type { SummaryFiles } from "./summaries/files.ts";
import { Summaries, type SummarySizes } from "./summaries/summaries.ts";

export interface SegmentStoreOptions {
  /**
   * Makes the Raft log entries of all appended messages durable. Retention calls it before it records a
   * removal, which would otherwise also hide the new messages that take the positions of lost ones.
   */
  readonly syncLog?: () => Promise<void>;
  /**
   * The parent directory. The store uses `messages/` in it, and `messages.incoming/` while a snapshot is
   * being installed.
   */
  readonly dir: string;
  readonly segmentBytes?: number;
  readonly recentBytesMax?: number;
  /**
   * The memory limit from which the caches of indexes and decompressed messages are sized. See
   * `MemoryBounds.readCacheBytes`.
   */
  readonly cacheBytesMax?: number;
  /** How many sealed segments may stay open after they were read. Each takes two file descriptors. */
  readonly openSegmentsMax?: number;
  /** See `CACHED_SEGMENTS_MIN`. */
  readonly cachedSegmentsMin?: number;
  readonly compressionSizes?: CompressionSizes;
  readonly summarySizes?: SummarySizes;
  readonly disk?: Disk;
  readonly scheduler?: Scheduler;
  /** The runner for maintenance tasks. By default they run in the calling thread. */
  readonly runMaintenance?: MaintenanceRunner;
}

/**
 * The maximum size of the cache of decompressed messages for reads of many topics. It is given in multiples
 * of `groupBytesMax`, the most data that such a read decompresses at once.
 */
const GROUPS_IN_CACHE = 4;

/**
 * The minimum number of bytes for which indexing, decompressing or verifying a file is done in a worker
 * thread. Smaller tasks run in the main thread, because they take no longer than starting a worker.
 */
export const THREAD_TASK_BYTES_MIN = 1024 * 1024;

export interface SegmentParts {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly recent: RecentMessages;
  readonly writer: SegmentWriter;
  readonly reader: SegmentReader;
  readonly scan: CompressedScan;
  readonly history: HistorySearch;
  readonly reclaimer: Reclaimer;
  readonly repairs: Repairs;
  readonly summaries: Summaries;
  readonly cache: CatalogCache;
}

/** What crash recovery found in the store's directory, which now ends at `mark`. */
export interface Recovered {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly trimsFile: TrimsFile;
  readonly files: SummaryFiles;
  readonly mark: StoreMark;
  readonly loaded: LoadedCache | null;
}

/** What the components need from the store, which outlives them. */
interface Owner extends Pick<ReclaimerParts, "isHeld" | "remove"> {
  readonly store: ReadableStore & RepairableStore;
  /** Runs a step of a repair while no retention or compaction is running. */
  readonly alone: <T>(work: () => Promise<T>) => Promise<T>;
}

export function assembleParts(
  options: Required<SegmentStoreOptions>,
  { catalog, table, trimsFile, files, mark, loaded }: Recovered,
  { store, isHeld, remove, alone }: Owner,
): SegmentParts {
  const { recentBytesMax, segmentBytes, compressionSizes, runMaintenance, cacheBytesMax, syncLog } = options;
  const recent = new RecentMessages(recentBytesMax, mark.position);
  const writer = new SegmentWriter({
    ...{ catalog, table, recent, segmentBytes, mark },
    indexInBackground: async (job) =>
      job.blocks * ROW_BYTES < THREAD_TASK_BYTES_MIN ? null : runMaintenance("index", job),
  });
  const scanBytes = Math.min(1.5 * cacheBytesMax, GROUPS_IN_CACHE * compressionSizes.groupBytesMax);
  const scan = new CompressedScan(table, scanBytes, catalog.scheduler, (job) =>
    job.bytes < THREAD_TASK_BYTES_MIN ? decompressRange(catalog, job) : runMaintenance("unpack", job),
  );
  const reader = new SegmentReader(catalog, table, recent, scan);
  const parts = { catalog, table, recent, writer, compressionSizes };
  const usage = new SegmentUsage(catalog, table, recent);
  const cache = new CatalogCache(
    { ...parts, usage, cachedSegmentsMin: options.cachedSegmentsMin },
    mark,
    loaded,
  );
  const reclaimer = new Reclaimer(
    {
      ...parts,
      usage,
      cache,
      segmentBytes,
      isHeld,
      remove,
      syncLog,
      copy: (job, pace) => runMaintenance("copy", job, pace),
    },
    trimsFile,
  );
  const repairs = new SegmentRepairs({
    ...parts,
    reclaimer,
    isHeld,
    alone,
    scrubSealed: (files, pace) => runMaintenance("scrub", files, pace),
  });
  return {
    ...parts,
    reader,
    scan,
    history: new HistorySearch({ ...parts, reader }, cacheBytesMax),
    reclaimer,
    repairs,
    cache,
    summaries: new Summaries({
      ...parts,
      store,
      files,
      sizes: options.summarySizes,
      build: (job) => runMaintenance("summarize", job),
    }),
  };
}
