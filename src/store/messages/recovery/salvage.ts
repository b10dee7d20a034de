/**
 * Reads a segment that may be damaged, and separates its intact blocks from the damaged ones.
 *
 * The segment's index shows exactly which blocks are missing. Without an index, the length fields in the file
 * are used to skip the damage, and the missing messages get `UNKNOWN_TOPIC`.
 */

import { type DiskFile, type Pace, readFully } from "../../../../common/disk.ts";
import { isUnreadableDataError } from "../../../../common/errors.ts";
import type { Scheduler } from "../../../../common/scheduler.ts";
import { UNKNOWN_TOPIC } from "../../repairs.ts";
import {
  BLOCK_HEADER_BYTES,
  type BlockEntry,
  decodeBlockEntry,
  decodeGroupHeader,
  GROUP_HEADER_BYTES,
  type GroupHead,
  isIntactBlock,
  type Scratch,
  scratch,
} from "../format/block.ts";
import { isPiece, TIME_PIECE } from "../format/piece.ts";
import { encodeSegmentHeader, SEGMENT_HEADER_BYTES } from "../format/segment-format.ts";
import { GrowingIndex, type SegmentIndex } from "../format/segment-index.ts";
import type { SegmentMetadata } from "../format/sidecar.ts";
import { hasBlock } from "../reading/block-reader.ts";
import { indexBlock } from "../segments/segment-walk.ts";

/** The number of bytes that are read and verified in one turn of the event loop. */
const READ_BYTES = 256 * 1024;
/** The smallest unit that a disk fails to read. A failed read is retried in units of this size. */
const SECTOR_BYTES = 4_096;
/**
 * The index entries of a damaged segment are loaded in batches. One batch describes this many bytes of the
 * segment file.
 */
const LISTED_BYTES = 4 * 1024 * 1024;

/**
 * The start of a group of messages: its byte offset in the segment, and the position before its first
 * message.
 */
export interface GroupLocation {
  readonly offset: number;
  readonly after: number;
}

export interface IntactBlock {
  readonly entry: BlockEntry;
  readonly bytes: Buffer;
}

/**
 * The result of checking one section of a message file for damage: which blocks of messages are intact, and
 * which are missing. A section is normally one group of blocks under a common header. It can span several
 * groups if their headers are damaged.
 */
export interface Extent extends GroupLocation {
  readonly end: number;
  readonly through: number;
  readonly isIntact: boolean;
  readonly blocks: readonly IntactBlock[];
  readonly missing: readonly BlockEntry[];
}

export class Salvage {
  readonly #scheduler: Scheduler;
  readonly #file: DiskFile | null;
  readonly #facts: SegmentMetadata;
  readonly #index: SegmentIndex | null;
  #window: { readonly offset: number; readonly bytes: Buffer } = { offset: 0, bytes: Buffer.alloc(0) };
  #listed = { offset: 0, end: 0, byGroup: new Map<number, BlockEntry[]>() };

  /**
   * Creates a reader for one segment. `file` is `null` if the file is missing. An active segment is read only
   * up to its current length.
   */
  constructor(
    scheduler: Scheduler,
    file: DiskFile | null,
    facts: SegmentMetadata,
    index: SegmentIndex | null,
  ) {
    this.#scheduler = scheduler;
    this.#file = file;
    this.#facts = { ...facts };
    this.#index = index;
  }

  /** Returns whether the segment's header is intact and the file is not truncated. */
  async hasIntactEnds(): Promise<boolean> {
    const header = await this.#read(0, SEGMENT_HEADER_BYTES);
    const size = (await this.#file?.size()) ?? 0;
    return header.equals(encodeSegmentHeader(this.#facts)) && size >= this.#facts.bytes;
  }

  /**
   * Returns whether all groups are intact. Unlike `extents`, it keeps nothing for each block, because
   * scrubbing checks every block of every segment.
   */
  async hasIntactGroups(pace: Pace): Promise<boolean> {
    let offset = SEGMENT_HEADER_BYTES;
    for (let after = this.#facts.basePosition; after < this.#facts.lastPosition;) {
      const head = await this.#headAt(offset);
      if (head?.firstPosition !== after + 1) return false;
      if (!this.#hasIntactBlocks(scratch(await this.#read(offset, head.bytes)), head)) return false;
      await pace(head.bytes);
      offset += head.bytes;
      after = head.lastPosition;
    }
    return true;
  }

  #hasIntactBlocks(group: Scratch, head: GroupHead): boolean {
    for (let at = GROUP_HEADER_BYTES; at < head.bytes;) {
      if (!isIntactBlock(group, at, head.bytes)) return false;
      const entry = decodeBlockEntry(group, at, at);
      if (!this.#belongs(entry, head.firstPosition - 1, head.lastPosition)) return false;
      at += entry.length;
    }
    return true;
  }

  async *extents(from?: GroupLocation): AsyncGenerator<Extent> {
    let place = from ?? { offset: SEGMENT_HEADER_BYTES, after: this.#facts.basePosition };
    while (place.after < this.#facts.lastPosition) {
      const extent = await this.extentAt(place);
      yield extent;
      place = { offset: extent.end, after: extent.through };
    }
  }

  async extentAt({ offset, after }: GroupLocation): Promise<Extent> {
    const place = { offset, after };
    const head = await this.#headAt(offset);
    if (head?.firstPosition !== after + 1)
      return (await this.#byIndex(place)) ?? this.#byLengths(place, await this.#nextGroup(place), false);
    const extent = await this.#byLengths(
      place,
      { offset: offset + head.bytes, after: head.lastPosition },
      true,
    );
    return extent.isIntact ? extent : ((await this.#byIndex(place)) ?? extent);
  }

  /**
   * Builds an index for a message file that may be damaged. Unreadable blocks of messages get entries too, so
   * that a read of them fails instead of silently omitting messages. Calls `onDamaged` for each damaged
   * section.
   */
  async index(onDamaged?: (extent: Extent) => void): Promise<GrowingIndex> {
    const index = new GrowingIndex();
    for await (const extent of this.extents()) {
      const { offset, after, through, blocks, missing } = extent;
      const entries = [...blocks, ...missing.map((entry) => ({ entry, bytes: null }))];
      const positions = { firstPosition: after + 1, lastPosition: through };
      index.addGroup({ ...positions, bytes: extent.end - offset, blocks: entries.length }, offset);
      for (const { entry, bytes } of entries.sort((a, b) => a.entry.offset - b.entry.offset)) {
        if (bytes === null) index.addBlock(entry);
        else indexBlock(scratch(bytes), 0, entry.offset, index);
        if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
      }
      if (!extent.isIntact) onDamaged?.(extent);
    }
    return index;
  }

  async #byIndex({ offset, after }: GroupLocation): Promise<Extent | null> {
    const index = this.#index;
    const group = index?.groupAt(after + 1) ?? 0;
    if (index === null || group >= index.groupCount || index.groupOffset(group) !== offset) return null;
    const isLast = group + 1 === index.groupCount;
    const end = isLast ? this.#facts.bytes : index.groupOffset(group + 1);
    const through = isLast ? this.#facts.lastPosition : index.groupFirst(group + 1) - 1;
    const blocks: IntactBlock[] = [];
    const missing: BlockEntry[] = [];
    let block: IntactBlock | null = null;
    let blockAt = -1;
    for (const entry of await this.#rowsOf(index, group, offset, end)) {
      // Read each file offset only once. Blocks that were compressed together have the same offset in the
      // index.
      if (entry.offset !== blockAt)
        block = intactBlock(await this.#read(entry.offset, entry.length), entry.offset);
      blockAt = entry.offset;
      if (block === null || !hasBlock(block.entry, entry)) missing.push(entry);
      else if (blocks.at(-1) !== block) blocks.push(block);
    }
    return { offset, after, end, through, isIntact: false, blocks, missing };
  }

  async #rowsOf(index: SegmentIndex, group: number, offset: number, end: number): Promise<BlockEntry[]> {
    if (offset < this.#listed.offset || end >= this.#listed.end) {
      const listed = { offset, end: end + LISTED_BYTES, byGroup: new Map<number, BlockEntry[]>() };
      await index.preload();
      for (const topicId of index.topicIds()) {
        const entries = await index.blocks(topicId, index.groupFirst(group) - 1, Number.POSITIVE_INFINITY);
        if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
        for (const entry of entries.filter((it) => it.offset >= offset && it.offset < listed.end)) {
          const own = index.groupAt(entry.firstPosition);
          listed.byGroup.getOrInsert(own, []).push(entry);
        }
      }
      index.unload();
      this.#listed = listed;
    }
    return (this.#listed.byGroup.get(group) ?? []).sort((a, b) => a.offset - b.offset);
  }

  async #byLengths(
    { offset, after }: GroupLocation,
    next: GroupLocation,
    hasHeader: boolean,
  ): Promise<Extent> {
    const { offset: end, after: through } = next;
    const bytes = await this.#read(offset, end - offset);
    const found: (IntactBlock | null)[] = [];
    let at = GROUP_HEADER_BYTES;
    while (at + BLOCK_HEADER_BYTES <= bytes.length && bytes.readUInt32LE(at) >= BLOCK_HEADER_BYTES) {
      const length = bytes.readUInt32LE(at);
      const block = intactBlock(bytes.subarray(at, at + length), offset + at);
      found.push(block !== null && this.#belongs(block.entry, after, through) ? block : null);
      at += length;
    }
    const isFilled = at === bytes.length && found.length > 0;
    const firstBad = found.indexOf(null);
    // Each block was located through the length field of the previous block. A damaged length may lead into a
    // payload that merely looks like a block. So keep the blocks after a damaged one only if all lengths add
    // up to exactly the size of the enclosing group.
    const blocks = (isFilled || firstBad === -1 ? found : found.slice(0, firstBad)).filter(
      (it) => it !== null,
    );
    const extent = { offset, after, end, through, blocks };
    if (hasHeader && isFilled && firstBad === -1) return { ...extent, isIntact: true, missing: [] };
    const messages = blocks
      .filter(({ entry }) => entry.topicId !== TIME_PIECE)
      .reduce((left, { entry }) => left - entry.messages, through - after);
    const unknown = { topicId: UNKNOWN_TOPIC, offset, length: 0, messages, bytes: 0, newestTimestampMs: 0 };
    const missing = messages > 0 ? [{ ...unknown, firstPosition: after + 1, lastPosition: through }] : [];
    return { ...extent, isIntact: false, missing };
  }

  #belongs({ topicId, firstPosition, lastPosition }: BlockEntry, after: number, through: number): boolean {
    const { isCompressed = isPiece(topicId) } = this.#facts;
    return firstPosition > after && lastPosition <= through && isPiece(topicId) === isCompressed;
  }

  /**
   * Searches for the next group after one whose header is damaged. Returns the end of the segment if there is
   * none.
   */
  async #nextGroup({ offset, after }: GroupLocation): Promise<GroupLocation> {
    const { bytes: end, lastPosition } = this.#facts;
    for (let from = offset + GROUP_HEADER_BYTES; from < end;) {
      const chunk = scratch(await this.#read(from, READ_BYTES + GROUP_HEADER_BYTES));
      let at = 0;
      for (; at < READ_BYTES && from + at < end; at += 1) {
        const head = decodeGroupHeader(chunk, at);
        if (head === null || head.firstPosition <= after + 1) continue;
        const candidate = { offset: from + at, after: head.firstPosition - 1 };
        const reached = await this.#follow(candidate);
        // These bytes look like the header of a group of messages, but could be part of a payload. Accept
        // them only if following the headers from here, one group after another, leads exactly to the end of
        // the segment.
        if (reached.offset === end && reached.after === lastPosition) return candidate;
        at = Math.max(at, reached.offset - from - 1);
      }
      from += at;
    }
    return { offset: Math.max(offset, end), after: lastPosition };
  }

  /**
   * Walks through the file from one group of messages to the next, using the length in each group's header.
   * Starts at `from`, and returns the first location without a valid header that continues the message
   * positions.
   */
  async #follow(from: GroupLocation): Promise<GroupLocation> {
    for (let place = from; ;) {
      const head = await this.#headAt(place.offset);
      if (head?.firstPosition !== place.after + 1) return place;
      place = { offset: place.offset + head.bytes, after: head.lastPosition };
    }
  }

  async #headAt(offset: number): Promise<GroupHead | null> {
    const head = decodeGroupHeader(scratch(await this.#read(offset, GROUP_HEADER_BYTES)), 0);
    if (head === null || head.bytes <= GROUP_HEADER_BYTES || offset + head.bytes > this.#facts.bytes)
      return null;
    return head.firstPosition <= head.lastPosition && head.lastPosition <= this.#facts.lastPosition
      ? head
      : null;
  }

  /**
   * Reads a byte range of the segment. Missing or unreadable bytes are returned as zeros, so that they fail
   * their checksum.
   */
  async #read(offset: number, length: number): Promise<Buffer> {
    const at = offset - this.#window.offset;
    if (at >= 0 && at + length <= this.#window.bytes.length)
      return this.#window.bytes.subarray(at, at + length);
    const bytes = Buffer.alloc(Math.max(length, Math.min(READ_BYTES, this.#facts.bytes - offset)));
    if (!(await this.#tryRead(bytes, offset))) {
      for (let from = 0; from < bytes.length;) {
        const to = from + SECTOR_BYTES - ((offset + from) % SECTOR_BYTES);
        await this.#tryRead(bytes.subarray(from, to), offset + from);
        from = to;
      }
    }
    this.#window = { offset, bytes };
    return bytes.subarray(0, length);
  }

  async #tryRead(target: Buffer, offset: number): Promise<boolean> {
    try {
      if (this.#file !== null) await readFully(this.#file, target, offset);
      return true;
    } catch (error) {
      if (isUnreadableDataError(error)) return false;
      throw error;
    }
  }
}

function intactBlock(bytes: Buffer, offset: number): IntactBlock | null {
  const from = scratch(bytes);
  return isIntactBlock(from, 0, bytes.length) ? { entry: decodeBlockEntry(from, 0, offset), bytes } : null;
}
