/**
 * Keeps the cache of the catalog up to date while the store runs. See format.ts.
 *
 * The cache covers only segments that were sealed before the last checkpoint, because startup cuts off later
 * messages. Its files are not synced: after a power loss, startup finds them damaged or outdated, and reads the indexes.
 */
import { writeFully } from "../../../common/disk.ts";
import type { StoreMark } from "../message-store.ts";
import { PAYLOAD_BYTES } from "../messages/memory/message-page.ts";
import type { RecentMessages } from "../messages/memory/recent-messages.ts";
import type { TopicTable } from "../messages/memory/topic-table.ts";
import type { LargeTopics, SealedSegment, SegmentCatalog } from "../messages/segments/segment-catalog.ts";
import type { SegmentWriter } from "../messages/writing/segment-writer.ts";
import type { SegmentDiskUsage } from "../retention/disk-usage.ts";
import { basisOf, savedUsageOf } from "../retention/saved-usage.ts";
import type { SegmentUsage } from "../retention/segment-usage.ts";
import {
  COUNTS_FILE,
  encodeCounts,
  encodeSegments,
  fingerprintOf,
  SEGMENTS_FILE,
  type TopicCounts,
} from "./format.ts";
import { type LoadedCache, removeCache } from "./loading.ts";

/**
 * A store has a cache from this many sealed segments on. The list of segments is saved again when half as many have
 * changed. Reading that many indexes is quick, so a small or quiet store is spared the writes.
 */
export const CACHED_SEGMENTS_MIN = 32;

export interface CacheParts {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly recent: RecentMessages;
  readonly writer: SegmentWriter;
  readonly usage: SegmentUsage;
  readonly cachedSegmentsMin: number;
}

interface Measured {
  readonly usage: SegmentDiskUsage | undefined;
  readonly largeTopics: LargeTopics | undefined;
}

type Totals = Map<number, { messages: number; bytes: number }>;

export class CatalogCache {
  readonly #parts: CacheParts;
  /** The segment that was being written at the last checkpoint. */
  #below: number;
  /** Identifies the segments and removals that the saved counts reflect. It is `null` while there are no files. */
  #savedCounts: string | null = null;
  /** What had been measured of each segment when it was last saved. */
  #savedSegments = new WeakMap<SealedSegment, Measured>();
  /**
   * The topics deleted before and after the last checkpoint ended. A deletion can come while a checkpoint is being
   * written, so only the second checkpoint after it is sure to include it.
   */
  #deleted: readonly [earlier: number[], later: number[]] = [[], []];

  constructor(parts: CacheParts, mark: StoreMark, loaded: LoadedCache | null) {
    this.#parts = parts;
    this.#below = mark.segment;
    if (loaded === null) return;
    this.#savedCounts = `${loaded.counts.fingerprint} ${loaded.counts.trimsNumber}`;
    const note = (segment: SealedSegment, usage?: SegmentDiskUsage): void => {
      this.#savedSegments.set(segment, { usage, largeTopics: segment.largeTopics });
    };
    for (const segment of loaded.segments.values()) note(segment);
    parts.usage.restore({ basis: loaded.basis, usages: loaded.usages }, note);
  }

  checkpointed(mark: StoreMark): void {
    this.#below = mark.segment;
    this.#deleted = [this.#deleted[1], []];
  }

  forget(topicId: number): void {
    this.#deleted[1].push(topicId);
  }

  /**
   * Saves the counts if removals or new segments have outdated them. To be called within `SegmentWriter.exclusive`.
   * A failure, as on a full disk, costs only time at the next startup, and the next call tries again.
   */
  saveCounts(trimsNumber: number): Promise<void> {
    return this.#saveCounts(trimsNumber).catch(() => undefined);
  }

  /** Saves the counts, and the list of segments if enough have changed. With `isLast`, one change is enough. */
  async save(trimsNumber: () => number, isLast = false): Promise<void> {
    const { writer, usage, cachedSegmentsMin } = this.#parts;
    if (writer.isClosed || (this.#savedCounts === null && !this.#isWorthSaving(this.#covered()))) return;
    const isChanged = (segment: SealedSegment): boolean => {
      const known = usage.known(segment);
      const saved = this.#savedSegments.get(segment);
      return saved === undefined || saved.usage !== known || saved.largeTopics !== segment.largeTopics;
    };
    const hasChanges = (): boolean =>
      this.#covered().filter(isChanged).length >= (isLast ? 1 : cachedSegmentsMin / 2);
    const covered = this.#covered();
    const hasCounts = this.#savedCounts === `${fingerprintOf(covered)} ${trimsNumber()}`;
    // Pausing the writer also flushes it, so avoid that when there is nothing to do.
    if (hasCounts && this.#isWorthSaving(covered) && !hasChanges()) return;
    const saving = writer.exclusive(async () => {
      await this.saveCounts(trimsNumber());
      if (this.#savedCounts !== null && hasChanges()) await this.#saveSegments().catch(() => undefined);
    });
    // A failure of the writer itself is reported by the next sync.
    await saving.catch(() => undefined);
  }

  #covered(): SealedSegment[] {
    return this.#parts.catalog.sealed.filter(({ number }) => number < this.#below);
  }

  /** A damaged store gets no cache, because its counts may be wrong, and its next startup should check every index. */
  #isWorthSaving(covered: readonly SealedSegment[]): boolean {
    const { catalog, cachedSegmentsMin } = this.#parts;
    return covered.length >= cachedSegmentsMin && catalog.suspects.isRepairable && !catalog.hasDamage;
  }

  async #saveCounts(trimsNumber: number): Promise<void> {
    const { catalog } = this.#parts;
    const below = this.#below;
    const covered = this.#covered();
    if (!this.#isWorthSaving(covered)) {
      if (this.#savedCounts !== null) await removeCache(catalog.disk, catalog.directory);
      this.#savedCounts = null;
      this.#savedSegments = new WeakMap();
      return;
    }
    const fingerprint = fingerprintOf(covered);
    if (this.#savedCounts === `${fingerprint} ${trimsNumber}`) return;
    const newer = await this.#totalsFrom(below);
    const topics = this.#countsThrough(covered.at(-1)?.lastPosition ?? 0, newer);
    const deleted = this.#deleted.flat();
    await this.#write(COUNTS_FILE, encodeCounts({ below, fingerprint, trimsNumber, deleted, topics }));
    this.#savedCounts = `${fingerprint} ${trimsNumber}`;
  }

  /** Adds up each topic's messages in the segments from `number` on. */
  async #totalsFrom(number: number): Promise<Totals> {
    const { catalog } = this.#parts;
    const totals: Totals = new Map();
    for (const segment of catalog.all().filter((it) => it.number >= number)) {
      await catalog.use(segment, ({ index }) =>
        catalog.scheduler.each(index.topicIds(), (id) => {
          const { messages = 0, bytes = 0 } = index.summary(id) ?? {};
          add(totals, id, messages, bytes);
        }),
      );
    }
    return totals;
  }

  /** Returns each topic's counts up to `position`. `newer` has its later messages on disk, which are subtracted. */
  *#countsThrough(position: number, newer: Totals): Generator<TopicCounts> {
    const { table, recent, writer } = this.#parts;
    table.countThrough(recent, recent.lastPosition);
    for (let at = writer.writtenThrough + 1; at <= recent.lastPosition; at += 1)
      add(newer, recent.topicAt(at).id, 1, recent.fieldAt(at, PAYLOAD_BYTES));
    for (const state of table.states()) {
      const { ref, firstPosition, firstTimestampMs, lastPosition, floor } = state;
      const later = newer.get(ref.id);
      const messages = state.messages - (later?.messages ?? 0);
      if (floor >= position || messages <= 0) continue;
      const bytes = state.bytes - (later?.bytes ?? 0);
      const last = lastPosition > position ? 0 : lastPosition;
      yield { id: ref.id, messages, bytes, firstPosition, firstTimestampMs, lastPosition: last };
    }
  }

  async #saveSegments(): Promise<void> {
    const { table, usage } = this.#parts;
    const measured = new Map<SealedSegment, Measured>();
    for (const segment of this.#covered())
      measured.set(segment, { usage: usage.known(segment), largeTopics: segment.largeTopics });
    function* segments() {
      for (const [segment, it] of measured) yield { segment, usage: it.usage && savedUsageOf(it.usage) };
    }
    await this.#write(SEGMENTS_FILE, encodeSegments({ basis: basisOf(table), segments: segments() }));
    for (const [segment, it] of measured) this.#savedSegments.set(segment, it);
  }

  async #write(name: string, bytes: Buffer): Promise<void> {
    const { disk, directory } = this.#parts.catalog;
    const path = `${directory}/${name}`;
    const file = await disk.open(`${path}.tmp`, "replace");
    try {
      await writeFully(file, [bytes], 0).finally(() => file.close());
      await disk.rename(`${path}.tmp`, path);
    } catch (error) {
      await disk.unlink(`${path}.tmp`);
      throw error;
    }
  }
}

function add(totals: Totals, topicId: number, messages: number, bytes: number): void {
  const sum = totals.get(topicId);
  if (sum === undefined) totals.set(topicId, { messages, bytes });
  else {
    sum.messages += messages;
    sum.bytes += bytes;
  }
}
