/**
 * Restores the message files at startup to the point saved by the last checkpoint. It removes later data,
 * verifies earlier data, rebuilds lost indexes and counts each topic's messages.
 *
 * A missing segment counts as damage, unless the `.trims` file records that it was deleted on purpose. If
 * repairs are enabled, a damaged segment is reported for repair, and its intact parts stay readable.
 */

import {
  type Disk,
  type DiskFile,
  readFully,
  readWhole,
  unlessMissing,
  writeAtomically,
} from "../../../../common/disk.ts";
import { unlessDamaged } from "../../../../common/errors.ts";
import { lowerBound } from "../../../../common/search.ts";
import { FatalError } from "../../../base/errors.ts";
import type { StoreMark } from "../../message-store.ts";
import { UNKNOWN_TOPIC } from "../../repairs.ts";
import { parseSummaryFileName } from "../../series/summary-format.ts";
import { type BlockEntry, decodeGroupHeader, GROUP_HEADER_BYTES, scratch } from "../format/block.ts";
import {
  type MessageSegmentHeader,
  parseStoreFileName,
  SEGMENT_HEADER_BYTES,
  type StoreFileKind,
  storeCorrupt,
  storeFileName,
} from "../format/segment-format.ts";
import { GrowingIndex } from "../format/segment-index.ts";
import { encodeSidecar } from "../format/sidecar.ts";
import {
  decodeTrims,
  encodeTrims,
  isDropped,
  NO_TRIMS,
  type Trims,
  withDropped,
  withoutAbove,
} from "../format/trims.ts";
import type { TopicTable } from "../memory/topic-table.ts";
import { partAbove } from "../reading/block-reader.ts";
import { SealedIndex } from "../segments/sealed-index.ts";
import {
  type SealedSegment,
  type Segment,
  type SegmentCatalog,
  type SegmentHandle,
  sealedSegment,
} from "../segments/segment-catalog.ts";
import { readBasePosition, readMessageSegmentHeader, scanSegment } from "../segments/segment-walk.ts";
import { newActiveSegment } from "../writing/segment-writer.ts";
import { Salvage } from "./salvage.ts";

/**
 * The current `.trims` file, which records the messages and segments that retention has removed. `number` is
 * the number in its name, or 0 if there is no such file, and `bytes` is its size.
 */
export interface TrimsFile {
  readonly trims: Trims;
  readonly number: number;
  readonly bytes: number;
}

/** How many segments startup adds to the catalog before it limits the memory of their topic bitmaps again. */
const SEGMENTS_PER_FIT = 256;

export class SegmentRecovery {
  /** The names of the summary files that `segments` found in the directory. */
  readonly summaryNames: string[] = [];
  readonly #catalog: SegmentCatalog;
  readonly #disk: Disk;
  readonly #mark: StoreMark;
  readonly #names: Record<StoreFileKind, Set<number>> = { seg: new Set(), idx: new Set(), trims: new Set() };
  /**
   * The last position that retention has removed from each topic, sorted and without the topic ids. Startup
   * uses it to tell whether any topic's removed messages end in the middle of a given segment file.
   */
  #floors: Float64Array = NO_TRIMS.floors;

  readonly #cached: ReadonlyMap<number, SealedSegment>;

  /** The segments in `cached` are known to be unchanged, so their files are not read. */
  constructor(
    catalog: SegmentCatalog,
    mark: StoreMark,
    cached: ReadonlyMap<number, SealedSegment> = new Map(),
  ) {
    this.#cached = cached;
    this.#catalog = catalog;
    this.#disk = catalog.disk;
    this.#mark = mark;
  }

  /**
   * Finds the message store's segment files at startup, and adds them to its in-memory list. Returns the
   * current `.trims` file, which records what retention has removed. Throws `FatalError` `store_corrupt` or
   * `store_version`.
   */
  async segments(): Promise<TrimsFile> {
    for (const name of await this.#disk.list(this.#catalog.directory)) {
      const parsed = parseStoreFileName(name);
      if (parsed !== null) this.#names[parsed.kind].add(parsed.number);
      else if (parseSummaryFileName(name) !== null) this.summaryNames.push(name);
      else if (name.endsWith(".tmp"))
        await unlessMissing(this.#disk.unlink(`${this.#catalog.directory}/${name}`));
    }
    const trimsFile = await this.#trims();
    this.#floors = trimsFile.trims.floors.filter((_, i) => i % 2 === 1).sort();
    await this.#cutAway(trimsFile.trims);
    const { segment } = this.#mark;
    const covered: number[] = [];
    for (let number = trimsFile.trims.droppedThrough + 1; number < segment; number += 1) {
      if (isDropped(trimsFile.trims, number)) continue;
      const sealed =
        this.#cached.get(number) ??
        (await this.#sealed(number).catch((error: unknown) =>
          this.#salvagedSealed(number, trimsFile.trims, error),
        ));
      covered.push(...this.#takeCovered(sealed));
      this.#checkOrder(number, sealed.basePosition);
      if (this.#catalog.sealed.push(sealed) % SEGMENTS_PER_FIT === 0) this.#catalog.fitBitmaps();
    }
    if (segment > 0 && !isDropped(trimsFile.trims, segment))
      await this.#active().catch((error: unknown) => this.#salvagedActive(error));
    if (covered.length === 0) return trimsFile;
    const finished = await this.#writeTrims(
      { ...trimsFile.trims, ...withDropped(trimsFile.trims, covered) },
      trimsFile.number + 1,
    );
    await this.#cutAway(finished.trims);
    return finished;
  }

  /**
   * Takes the segment files that a merge has made obsolete off the list of segments, and returns their
   * numbers. They are those whose positions the given segment also covers. Such files are left behind if the
   * node crashes after merging segments, but before deleting the originals.
   */
  #takeCovered({ basePosition, lastPosition }: SealedSegment): number[] {
    const { sealed } = this.#catalog;
    const end = sealed.at(-1)?.lastPosition ?? 0;
    if (basePosition >= end || lastPosition <= end) return [];
    const first = sealed.findIndex((segment) => segment.basePosition === basePosition);
    return first === -1 ? [] : sealed.splice(first).map(({ number }) => number);
  }

  /**
   * Fills `table` with the number of messages that each topic still has on disk. Damaged messages whose
   * topics are unknown cannot be counted, so their positions are recorded for repair instead.
   */
  async count(table: TopicTable): Promise<void> {
    const catalog = this.#catalog;
    const { suspects } = catalog;
    await countMessages(catalog, table);
    for (const segment of catalog.filled().filter((it) => it.kind === "active" || it.isDamaged)) {
      const { number } = segment;
      const path = catalog.path(number, "seg");
      const blocks = await catalog.use(segment, ({ index }) =>
        index.blocks(UNKNOWN_TOPIC, 0, Number.POSITIVE_INFINITY),
      );
      for (const { firstPosition, lastPosition } of blocks) {
        suspects.unlisted.push({ number, path, after: firstPosition - 1, through: lastPosition });
        suspects.miscounted.add(number);
        suspects.add(number);
      }
    }
  }

  /**
   * Loads the newest `.trims` file, which records the messages and segments that retention has removed.
   * Segments newer than the last checkpoint are taken off its list of deleted segments. Replaying the Raft
   * log will create segments with those numbers again.
   */
  async #trims(): Promise<TrimsFile> {
    const number = Math.max(0, ...this.#names.trims);
    if (number === 0) return { trims: NO_TRIMS, number, bytes: 0 };
    const path = this.#catalog.path(number, "trims");
    const file = await readWhole(this.#disk, path);
    const trims = decodeTrims(file, path);
    const cut = withoutAbove(trims, this.#mark.segment);
    return cut === null
      ? { trims, number, bytes: file.length }
      : this.#writeTrims({ ...trims, ...cut }, number + 1);
  }

  async #writeTrims(trims: Trims, number: number): Promise<TrimsFile> {
    const bytes = encodeTrims(trims);
    await writeAtomically(this.#disk, this.#catalog.directory, storeFileName(number, "trims"), bytes);
    this.#names.trims.add(number);
    return { trims, number, bytes: bytes.length };
  }

  async #cutAway(trims: Trims): Promise<void> {
    const { segment } = this.#mark;
    await this.#removeSegments((number) => number > segment || isDropped(trims, number));
    const newest = Math.max(0, ...this.#names.trims);
    for (const number of this.#names.trims) {
      if (number !== newest) await unlessMissing(this.#disk.unlink(this.#catalog.path(number, "trims")));
    }
    await this.#disk.syncDirectory(this.#catalog.directory);
  }

  async #removeSegments(shouldRemove: (number: number) => boolean): Promise<void> {
    for (const kind of ["idx", "seg"] as const) {
      for (const number of [...this.#names[kind]].filter(shouldRemove)) {
        await unlessMissing(this.#disk.unlink(this.#catalog.path(number, kind)));
        this.#names[kind].delete(number);
      }
    }
  }

  #checkOrder(number: number, basePosition: number): void {
    const previous = this.#catalog.sealed.at(-1);
    if (previous === undefined) return;
    const follows =
      previous.number === number - 1
        ? basePosition === previous.lastPosition
        : basePosition >= previous.lastPosition;
    if (!follows)
      throw storeCorrupt(
        this.#catalog.path(number, "seg"),
        "it does not start where the previous segment ends",
      );
  }

  /**
   * Opens the file of segment `number` and passes it to `work`. Throws `store_corrupt` if it is missing. The
   * file is closed if an error occurs, and otherwise `work` is responsible for it.
   */
  async #opened<T>(
    number: number,
    mode: "read" | "update",
    work: (file: DiskFile, header: MessageSegmentHeader) => Promise<T>,
  ): Promise<T> {
    const path = this.#catalog.path(number, "seg");
    if (!this.#names.seg.has(number)) throw storeCorrupt(path, "the segment is missing");
    const file = await this.#disk.open(path, mode);
    try {
      return await work(file, await readMessageSegmentHeader(file, path, number));
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  async #sealed(number: number): Promise<SealedSegment> {
    return this.#opened(number, "read", async (file, { basePosition, isCompressed }) => {
      const bytes = await file.size();
      const index = await this.#intactIndex(number);
      const header = index?.header;
      const fits =
        header?.number === number &&
        header.segmentBytes === bytes &&
        header.basePosition === basePosition &&
        header.isCompressed === isCompressed;
      const sealed: SealedSegment =
        index !== null && header !== undefined && fits
          ? sealedSegment(header, bytes, index.fileBytes, index)
          : await this.#rebuilt(
              number,
              file,
              bytes,
              basePosition,
              header?.number === number ? header.lastPosition : null,
            );
      await file.close();
      return sealed;
    });
  }

  /**
   * Verifies a segment's index and closes it again; `null` when it is missing or damaged and must be rebuilt.
   */
  async #intactIndex(number: number): Promise<SealedIndex | null> {
    const index = await SealedIndex.open(this.#disk, this.#catalog.path(number, "idx"));
    try {
      if (index !== null && this.#needsRows(index)) await index.verify();
      return index;
    } catch (error) {
      if (error instanceof FatalError && error.code === "store_corrupt") return null;
      throw error;
    } finally {
      await index?.close();
    }
  }

  /**
   * Returns whether startup must verify all entries in a segment's index file.
   *
   * Uncompressed segments are always verified. To keep startup fast, a compressed segment is verified only if
   * startup needs its entries to count the remaining messages. That is the case if the segment is damaged, or
   * if retention may have removed part of it. The others are verified later in the background.
   */
  #needsRows(index: SealedIndex): boolean {
    if (!index.isCompressed || index.summary(UNKNOWN_TOPIC) !== undefined) return true;
    const { basePosition, lastPosition } = index.header;
    const floors = this.#floors;
    return (
      (floors[lowerBound(floors.length, (i) => (floors[i] ?? 0) > basePosition)] ?? lastPosition) <
      lastPosition
    );
  }

  /** Reads the whole segment and writes its index again. */
  async #rebuilt(
    number: number,
    file: DiskFile,
    bytes: number,
    basePosition: number,
    indexedThrough: number | null,
  ): Promise<SealedSegment> {
    const index = new GrowingIndex();
    const path = this.#catalog.path(number, "seg");
    const lastPosition = await scanSegment(file, path, bytes, basePosition, index);
    // Check that the segment's messages reach the position at which its old index ends, or at which the next
    // segment starts. Checksums alone miss a file that was truncated exactly between two groups of messages.
    if (
      this.#catalog.suspects.isRepairable &&
      lastPosition < (indexedThrough ?? (await this.#baseOf(number + 1)) ?? 0)
    )
      throw storeCorrupt(path, "the segment is cut short");
    // Make the segment file durable before writing its index. A file that came in a peer's snapshot may not
    // have been synced yet.
    await file.sync();
    const sidecar = await encodeSidecar(
      index,
      { number, bytes, basePosition, lastPosition },
      this.#catalog.scheduler,
    );
    await writeAtomically(this.#disk, this.#catalog.directory, storeFileName(number, "idx"), sidecar);
    return sealedSegment({ number, basePosition, lastPosition }, bytes, sidecar.length, index);
  }

  /**
   * Returns the position before a segment's first message, taken from its header, its first group or its
   * index. Returns `null` if all three are damaged.
   */
  async #baseOf(number: number): Promise<number | null> {
    const path = this.#catalog.path(number, "seg");
    const file = await unlessDamaged(this.#disk.open(path, "read"));
    const first = scratch(Buffer.alloc(GROUP_HEADER_BYTES));
    try {
      const base = file && (await unlessDamaged(readBasePosition(file, path, number)));
      if (base !== null) return base;
      if (file !== null) await unlessDamaged(readFully(file, first.bytes, SEGMENT_HEADER_BYTES));
    } finally {
      await file?.close();
    }
    const head = decodeGroupHeader(first, 0);
    if (head !== null) return head.firstPosition - 1;
    return (await unlessDamaged(this.#intactIndex(number)))?.header.basePosition ?? null;
  }

  /**
   * Opens the file of a damaged segment, creating an empty one if it is missing. Calls `work` with the file
   * and the position before the segment's first message. The file is closed only if an error occurs.
   */
  async #openedDamaged<T>(
    number: number,
    work: (file: DiskFile, basePosition: number) => Promise<T>,
  ): Promise<T> {
    const basePosition = (await this.#baseOf(number)) ?? this.#catalog.sealed.at(-1)?.lastPosition ?? 0;
    const mode = this.#names.seg.has(number) ? "update" : "create";
    const file = await this.#disk.open(this.#catalog.path(number, "seg"), mode);
    try {
      if (mode === "create") await this.#disk.syncDirectory(this.#catalog.directory);
      return await work(file, basePosition);
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /**
   * Loads what is still readable of a finished segment file that failed to open with `error`, so that the
   * node can start and repair it later. Rethrows `error` if no repair is possible, for example because the
   * position of the segment's last message cannot be determined.
   */
  async #salvagedSealed(number: number, trims: Trims, error: unknown): Promise<SealedSegment> {
    if (!this.#catalog.suspects.note(number, error)) throw error;
    // Try once more to open the segment normally, in case the read error was transient. That is safer than
    // the fallback below, which uses the index file without comparing it with the segment. A crash during
    // compaction can leave an outdated index file.
    const again = await unlessDamaged(this.#sealed(number));
    if (again !== null) return again;
    const stored = await unlessDamaged(this.#intactIndex(number));
    if (stored?.header.number === number) {
      await this.#openedDamaged(number, (file) => file.close());
      return sealedSegment(stored.header, stored.header.segmentBytes, stored.fileBytes, stored);
    }
    let next = number + 1;
    while (isDropped(trims, next)) next += 1;
    const lastPosition = next > this.#mark.segment ? this.#mark.position : await this.#baseOf(next);
    if (lastPosition === null) throw error;
    return this.#openedDamaged(number, async (file, basePosition) => {
      if (lastPosition < basePosition) throw error;
      const facts = { number, basePosition, lastPosition, bytes: await file.size() };
      const index = await new Salvage(this.#catalog.scheduler, file, facts, null).index();
      const sidecar = await encodeSidecar(index, facts, this.#catalog.scheduler);
      await writeAtomically(this.#disk, this.#catalog.directory, storeFileName(number, "idx"), sidecar);
      await file.close();
      return sealedSegment(facts, facts.bytes, sidecar.length, index);
    });
  }

  async #salvagedActive(error: unknown): Promise<void> {
    const { segment: number, bytes, position: lastPosition } = this.#mark;
    if (!this.#catalog.suspects.note(number, error)) throw error;
    await this.#openedDamaged(number, async (file, basePosition) => {
      this.#checkOrder(number, basePosition);
      if (lastPosition < basePosition) throw error;
      const index = await new Salvage(
        this.#catalog.scheduler,
        file,
        { number, basePosition, lastPosition, bytes },
        null,
      ).index();
      if ((await file.size()) > bytes) await file.truncate(bytes);
      const active = newActiveSegment(number, basePosition, this.#catalog.path(number, "seg"), file, index);
      this.#catalog.active = { ...active, lastPosition, bytes };
    });
  }

  /**
   * Reopens for appending the segment file that was being written at the last checkpoint. Verifies the part
   * that the checkpoint covers, and truncates anything written later.
   */
  async #active(): Promise<void> {
    const { segment: number, bytes, position } = this.#mark;
    const path = this.#catalog.path(number, "seg");
    await this.#opened(number, "update", async (file, { basePosition }) => {
      this.#checkOrder(number, basePosition);
      const size = await file.size();
      if (size < bytes || bytes < SEGMENT_HEADER_BYTES) {
        throw storeCorrupt(path, `the segment has ${size} bytes where ${bytes} were made durable`);
      }
      const index = new GrowingIndex();
      const active = newActiveSegment(number, basePosition, path, file, index);
      active.lastPosition = await scanSegment(file, path, bytes, basePosition, index);
      active.bytes = bytes;
      if (active.lastPosition !== position) {
        throw storeCorrupt(
          path,
          `it ends at position ${active.lastPosition} where ${position} was made durable`,
        );
      }
      if (size > bytes) await file.truncate(bytes);
      this.#catalog.active = active;
    });
  }
}

/**
 * Counts each topic's messages on disk, except those that retention has removed. The counts are added to
 * `table`, in which they must be those of the earlier segments. `topicIds` restricts the count to some topics.
 */
export async function countMessages(
  catalog: SegmentCatalog,
  table: TopicTable,
  segments: readonly Segment[] = catalog.all(),
  topicIds?: Iterable<number>,
): Promise<void> {
  const { suspects } = catalog;
  for (const segment of segments) {
    await catalog.use(segment, (handle) =>
      countSegment(segment, handle, table, topicIds ?? handle.index.topicIds(), (block, floor) =>
        partAbove(handle, block, floor).catch((error: unknown) => {
          if (!suspects.note(segment.number, error)) throw error;
          suspects.miscounted.add(segment.number);
          return block;
        }),
      ),
    );
    // Close the segment again, so that startup does not fill the cache with the indexes of old segments.
    catalog.reopen(segment.number);
  }
}

async function countSegment(
  segment: Segment,
  handle: SegmentHandle,
  table: TopicTable,
  topicIds: Iterable<number>,
  above: (block: BlockEntry, floor: number) => Promise<BlockEntry>,
): Promise<void> {
  const { index } = handle;
  let isPreloaded = false;
  for (const topicId of topicIds) {
    const state = table.found(topicId);
    const summary = index.summary(topicId);
    if (state === undefined || summary === undefined) continue;
    state.lastPosition = Math.max(state.lastPosition, summary.lastPosition);
    if (summary.lastPosition <= state.floor) continue;
    if (segment.kind === "sealed") segment.witness ??= { topicId, lastPosition: summary.lastPosition };
    if (summary.firstPosition > state.floor) {
      table.countBlock(state, summary, summary.firstTimestampMs);
      continue;
    }
    if (!isPreloaded) await index.preload();
    isPreloaded = true;
    for (const block of await index.blocks(topicId, state.floor, Number.POSITIVE_INFINITY)) {
      // Choose the timestamp by which retention judges whether this block of messages is worth checking. An
      // uncompressed block is normally removed whole, so use its newest message. A compressed block may span
      // weeks and is removed gradually, so use the topic's oldest message in the file. Too early a timestamp
      // only causes a needless check.
      const timestampMs = index.isCompressed ? summary.firstTimestampMs : block.newestTimestampMs;
      table.countBlock(state, await above(block, state.floor), timestampMs);
    }
  }
  index.unload();
}
