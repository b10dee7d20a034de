/** Reads the cache of the catalog at startup, and checks it against the files. See format.ts. */
import { type Disk, readWhole, unlessMissing } from "../../../common/disk.ts";
import { unlessDamaged } from "../../../common/errors.ts";
import type { StoreMark } from "../message-store.ts";
import { storeFileName } from "../messages/format/segment-format.ts";
import type { StoredTopicState, TopicTable } from "../messages/memory/topic-table.ts";
import { countMessages } from "../messages/recovery/recovery.ts";
import type { SealedSegment, SegmentCatalog } from "../messages/segments/segment-catalog.ts";
import type { SavedUsage, SavedUsages } from "../retention/saved-usage.ts";
import {
  COUNTS_FILE,
  decodeCounts,
  decodeSegments,
  fingerprintOf,
  type SavedCounts,
  SEGMENTS_FILE,
} from "./format.ts";

/** The number of segments whose sizes are checked at once. */
const CHECKED_AT_ONCE = 16;

export interface LoadedCache extends SavedUsages {
  readonly counts: SavedCounts;
  /** The saved segments whose files are unchanged, by number. */
  readonly segments: ReadonlyMap<number, SealedSegment>;
}

/** Returns `null` if there is no usable cache for a store that ends at `mark`. */
export async function loadCache(disk: Disk, directory: string, mark: StoreMark): Promise<LoadedCache | null> {
  const read = async <T>(name: string, decode: (file: Buffer) => T | null): Promise<T | null> => {
    const file = await unlessDamaged(unlessMissing(readWhole(disk, `${directory}/${name}`)));
    return file && decode(file);
  };
  const counts = await read(COUNTS_FILE, decodeCounts);
  if (counts === null || counts.below > mark.segment) return null;
  const saved = await read(SEGMENTS_FILE, decodeSegments);
  const hasSize = async (number: number, kind: "seg" | "idx", bytes: number): Promise<boolean> =>
    (await unlessDamaged(sizeOf(disk, `${directory}/${storeFileName(number, kind)}`))) === bytes;
  const segments = new Map<number, SealedSegment>();
  const usages = new Map<SealedSegment, SavedUsage>();
  const unchecked = [...(saved?.segments ?? [])];
  const check = async (): Promise<void> => {
    for (let next = unchecked.pop(); next !== undefined; next = unchecked.pop()) {
      const { segment, usage } = next;
      const { number, bytes, indexBytes } = segment;
      // A rewrite keeps a segment's number, so the sizes have to show that it is the same file.
      if (!(await hasSize(number, "seg", bytes)) || !(await hasSize(number, "idx", indexBytes))) continue;
      segments.set(number, segment);
      if (usage !== undefined) usages.set(segment, usage);
    }
  };
  await Promise.all(Array.from({ length: CHECKED_AT_ONCE }, check));
  return { counts, segments, usages, basis: saved?.basis ?? [] };
}

async function sizeOf(disk: Disk, path: string): Promise<number | null> {
  const file = await unlessMissing(disk.open(path, "read"));
  return file?.size().finally(() => file.close()) ?? null;
}

/**
 * Fills `table` from the saved counts, and from the indexes of the segments that they do not cover. Returns false
 * if the segments have changed since, or have damage. The table is then of no use.
 */
export async function countFromCache(
  counts: SavedCounts,
  catalog: SegmentCatalog,
  table: TopicTable,
  trimsNumber: number,
): Promise<boolean> {
  const counted = catalog.sealed.filter(({ number }) => number < counts.below);
  const isCurrent = counts.trimsNumber === trimsNumber && counts.fingerprint === fingerprintOf(counted);
  if (!isCurrent || catalog.hasDamage) return false;
  const continued: StoredTopicState[] = [];
  for (const saved of counts.topics) {
    const state = table.found(saved.id);
    if (state === undefined) continue;
    table.countBlock(state, saved, saved.firstTimestampMs);
    state.lastPosition = saved.lastPosition;
    if (saved.lastPosition === 0) continued.push(state);
  }
  // A topic that was deleted after the last checkpoint exists again until the Raft log has been replayed.
  const revived = counts.deleted.filter((id) => table.found(id) !== undefined);
  const withRevived = counted.filter(({ marks }) => revived.some((id) => marks.mayHave(id)));
  await countMessages(catalog, table, withRevived, new Set(revived));
  await countMessages(catalog, table, catalog.all().slice(counted.length));
  await findLastPositions(catalog, counted, continued);
  return !catalog.hasDamage;
}

/**
 * Sets the last position of those `topics` that have none yet. Their newer messages came after the last checkpoint, so
 * startup has cut them off, and their last message is now in one of `segments`.
 */
async function findLastPositions(
  catalog: SegmentCatalog,
  segments: readonly SealedSegment[],
  topics: readonly StoredTopicState[],
): Promise<void> {
  let pending = topics;
  for (const segment of segments.toReversed()) {
    pending = pending.filter(({ lastPosition }) => lastPosition === 0);
    if (!pending.some(({ ref }) => segment.marks.mayHave(ref.id))) continue;
    await catalog.use(segment, async ({ index }) => {
      for (const state of pending) state.lastPosition = index.summary(state.ref.id)?.lastPosition ?? 0;
    });
  }
}

/** Deletes the cache, so that the next startup reads every index unless it is saved again. */
export async function removeCache(disk: Disk, directory: string): Promise<void> {
  for (const name of [COUNTS_FILE, SEGMENTS_FILE]) await unlessMissing(disk.unlink(`${directory}/${name}`));
}
