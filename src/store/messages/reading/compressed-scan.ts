/**
 * Reads the messages of compressed segments in the order in which they were published.
 *
 * Compressed messages are stored sorted by topic, so restoring that order requires decompressing many topics
 * at once. To avoid doing so for every page, a long range of messages is decompressed, sorted and cached.
 * With many readers at different positions, shorter ranges are used, so that all fit in the cache.
 */
import type { Scheduler } from "../../../../common/scheduler.ts";
import { lowerBound } from "../../../../common/search.ts";
import { decodeBlockEntry, scratch } from "../format/block.ts";
import { contentBytesOf, decodePieceRecord, MESSAGE_PIECE, openPiece, PieceCursor } from "../format/piece.ts";
import { type RecordColumns, RecordTable, TABLE_ROW_BYTES } from "../format/record-table.ts";
import { storeCorrupt } from "../format/segment-format.ts";
import type { TopicTable } from "../memory/topic-table.ts";
import { ReadCache } from "../segments/read-cache.ts";
import type { Segment, SegmentHandle, StorePorts } from "../segments/segment-catalog.ts";
import { openGroup, readSegmentBytes } from "./block-reader.ts";
import type { PageReadState } from "./recent-reader.ts";

/** The maximum number of decompressed ranges in the cache, which is searched linearly. */
const RANGES_MAX = 256;

interface Range {
  readonly segment: Segment;
  readonly after: number;
  readonly through: number;
  readonly records: RecordTable;
  readonly rows: Uint32Array;
  /**
   * Whether the last reader of these cached, decompressed messages read them to the end. If so, they are
   * evicted before the messages that a reader is still working through.
   */
  isFinished: boolean;
}

export interface DecompressJob {
  /**
   * The compressed messages as read from the segment file, with their checksums already verified. They
   * consist of separately compressed chunks, and `offsets` has the start of each chunk to decompress.
   */
  readonly group: Uint8Array;
  readonly offsets: readonly number[];
  readonly after: number;
  readonly through: number;
  /**
   * The estimated number of messages to decompress. Together with their estimated size in `bytes`, it is used
   * to preallocate the output.
   */
  readonly messages: number;
  readonly bytes: number;
}

/**
 * Messages that were decompressed from a segment file, where they are stored sorted by topic. `rows` lists
 * their indexes in the order in which they were published.
 */
export type DecompressedRange = RecordColumns & { readonly rows: Uint32Array };

export async function decompressRange(
  { scheduler }: StorePorts,
  job: DecompressJob,
): Promise<DecompressedRange> {
  const { group, after, through } = job;
  const from = scratch(Buffer.from(group.buffer, group.byteOffset, group.length));
  const records = new RecordTable(after, job.messages, job.bytes);
  await scheduler.each(job.offsets, (offset) => {
    const cursor = new PieceCursor(openPiece(from, offset));
    while (cursor.next())
      if (cursor.position > after && cursor.position <= through) records.addEncoded(cursor);
  });
  return { ...records.columns, rows: await records.byPosition(scheduler) };
}

export class CompressedScan {
  readonly cache: ReadCache<Range, Range>;
  readonly #table: TopicTable;
  readonly #bytesMax: number;
  readonly #scheduler: Scheduler;
  /** Decompresses a range of stored messages and sorts them by position, possibly in a worker thread. */
  readonly #decompress: (job: DecompressJob) => Promise<DecompressedRange>;
  /**
   * A promise chain that makes decompressions run one at a time. This bounds the memory, because each one
   * loads a large section of a message file.
   */
  #queue: Promise<unknown> = Promise.resolve();
  /**
   * The groups of compressed messages that readers are waiting to have decompressed. Each string consists of
   * a segment's number and the group's index within that segment.
   */
  readonly #awaited = new Set<string>();

  constructor(
    table: TopicTable,
    bytesMax: number,
    scheduler: Scheduler,
    decompress: (job: DecompressJob) => Promise<DecompressedRange>,
  ) {
    this.#decompress = decompress;
    this.#scheduler = scheduler;
    this.#table = table;
    this.#bytesMax = bytesMax;
    this.cache = new ReadCache(bytesMax);
  }

  /**
   * Adds the next messages after the position `after` from a compressed segment to `page`. One call covers
   * only as many positions as are decompressed and cached at a time. Returns the position at which to
   * continue.
   */
  async take(
    { page, visibleAbove }: PageReadState,
    segment: Segment,
    handle: SegmentHandle,
    after: number,
    through: number,
  ): Promise<number> {
    const range = this.#cached(segment, after) ?? (await this.#inTurn(segment, handle, after));
    const { records, rows } = range;
    range.isFinished = false;
    for (
      let i = lowerBound(rows.length, (at) => records.position(rows[at] ?? 0) > after);
      i < rows.length;
      i += 1
    ) {
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
      const row = rows[i] ?? 0;
      const topicId = records.topicId(row);
      const position = records.position(row);
      if (position > through) return through;
      const state = position > visibleAbove(topicId) ? this.#table.get(topicId) : undefined;
      range.isFinished = i + 1 === rows.length;
      if (state !== undefined && !page.add(decodePieceRecord(records.at(row), state.ref))) return position;
    }
    range.isFinished = true;
    return Math.min(through, range.through);
  }

  #cached(segment: Segment, after: number): Range | undefined {
    const range = this.cache
      .keys()
      .findLast((it) => it.segment === segment && it.after <= after && after < it.through);
    return range && this.cache.get(range);
  }

  #inTurn(segment: Segment, handle: SegmentHandle, after: number): Promise<Range> {
    const place = `${segment.number} ${handle.index.groupAt(after + 1)}`;
    this.#awaited.add(place);
    const range = this.#queue.then(() => {
      this.#awaited.delete(place);
      return this.#cached(segment, after) ?? this.#inflate(segment, handle, after);
    });
    const done = (): void => undefined;
    this.#queue = range.then(done, done);
    return range;
  }

  async #inflate(segment: Segment, handle: SegmentHandle, wanted: number): Promise<Range> {
    const { index } = handle;
    const group = index.groupAt(wanted + 1);
    const offset = index.groupOffset(group);
    const from = await readSegmentBytes(
      handle,
      offset,
      group + 1 < index.groupCount ? index.groupOffset(group + 1) : segment.bytes,
    );
    const { head, blocks } = openGroup(handle, from, 0, offset);
    if (wanted + 1 < head.firstPosition || wanted >= head.lastPosition)
      throw storeCorrupt(handle.path, `the group at byte ${offset} is not the one in the index`);
    const pieces = blocks
      .map((at) => decodeBlockEntry(from, at, at))
      .filter(({ topicId }) => topicId === MESSAGE_PIECE);
    const messages = pieces.reduce((sum, piece) => sum + piece.messages, 0);
    const bytes = pieces.reduce((sum, piece) => sum + contentBytesOf(from, piece.offset), 0);
    const parts = Math.ceil((bytes + messages * TABLE_ROW_BYTES) / this.#rangeQuotaBytes());
    const width = Math.ceil((head.lastPosition - head.firstPosition + 1) / Math.max(1, parts));
    // Round the read position down to the start of its slice. The messages are decompressed and cached in
    // fixed slices of `width` positions. Starting exactly at `wanted` would make a reader that moves
    // backwards miss the cache on every read.
    const after = wanted - ((wanted + 1 - head.firstPosition) % width);
    const through = Math.min(after + width, head.lastPosition);
    const { rows, ...columns } = await this.#decompress({
      group: from.bytes,
      offsets: pieces
        .filter((it) => it.lastPosition > after && it.firstPosition <= through)
        .map((it) => it.offset),
      ...{ after, through, messages: Math.ceil(messages / parts), bytes: Math.ceil(bytes / parts) },
    });
    const records = RecordTable.of(columns);
    const range = { segment, after, through, records, rows, isFinished: false };
    const finished = this.cache.keys().filter(({ isFinished }) => isFinished);
    this.cache.set(range, range, Math.max(records.memoryBytes, this.#bytesMax / RANGES_MAX), finished);
    return range;
  }

  /**
   * Returns how many bytes of messages to decompress and cache for the next reader. The cache is divided
   * evenly among all concurrent readers, with one share left spare, so that they do not evict each other's
   * messages.
   */
  #rangeQuotaBytes(): number {
    const others = this.cache.keys().filter(({ isFinished }) => !isFinished).length + this.#awaited.size;
    return this.#bytesMax / Math.min(RANGES_MAX, others + 2);
  }
}
