/** Writes the temporary files with which a rewrite or a repair replaces a segment. */
import { type DiskFile, SYNC_STEP_BYTES, unlessMissing, writeFully } from "../../../common/disk.ts";
import { encodeGroupHeader, GROUP_HEADER_BYTES, scratch } from "../messages/format/block.ts";
import type { OpenPiece } from "../messages/format/piece.ts";
import {
  encodeSegmentHeader,
  type MessageSegmentHeader,
  SEGMENT_HEADER_BYTES,
} from "../messages/format/segment-format.ts";
import { GrowingIndex } from "../messages/format/segment-index.ts";
import {
  type SealedSegment,
  type SegmentCatalog,
  sealedSegment,
} from "../messages/segments/segment-catalog.ts";
import { indexBlock } from "../messages/segments/segment-walk.ts";
import { writeIndex } from "../messages/writing/index-file.ts";

/** The number of bytes that are buffered before each write. */
const WRITE_BYTES = 1024 * 1024;

/** Durably writes a segment and its index under temporary names. Returns `null` if `fill` adds no block. */
export async function writeCopy(
  catalog: SegmentCatalog,
  header: MessageSegmentHeader & { readonly lastPosition: number },
  fill: (copy: Copy) => Promise<void>,
): Promise<SealedSegment | null> {
  const { number, basePosition, lastPosition } = header;
  const file = await catalog.disk.open(catalog.temporaryPath(number, "seg"), "replace");
  const copy = new Copy(file, header);
  try {
    await fill(copy);
    copy.endGroup(lastPosition);
    await copy.flush(0);
    await file.sync();
  } finally {
    await file.close();
  }
  const { index, bytes } = copy;
  if (index.groupCount === 0) return null;
  const facts = { number, basePosition, lastPosition, bytes };
  const indexBytes = await writeIndex(catalog, catalog.temporaryPath(number, "idx"), facts, index);
  return sealedSegment(facts, bytes, indexBytes, index);
}

export async function removeCopy(catalog: SegmentCatalog, number: number): Promise<void> {
  for (const kind of ["seg", "idx"] as const)
    await unlessMissing(catalog.disk.unlink(catalog.temporaryPath(number, kind)));
}

/**
 * Writes the new segment file for a compaction or a repair, one group of messages at a time.
 *
 * Each group's header states a range of positions, and the format allows no gaps between these ranges. If
 * messages 11 to 19 were removed, the group with 1 to 10 must thus claim 1 to 19. A header is therefore
 * written only once the start of the next group is known.
 */
export class Copy {
  readonly index = new GrowingIndex();
  readonly basePosition: number;
  /**
   * The size of the new segment file so far, including buffered writes. Messages are added in groups, and a
   * group is counted only once it is complete.
   */
  bytes = SEGMENT_HEADER_BYTES;
  readonly #file: DiskFile;
  readonly #unwritten: Buffer[];
  #writtenBytes = 0;
  #syncedBytes = 0;
  #through: number;
  #blocks: Buffer[] = [];
  #groupBytes = GROUP_HEADER_BYTES;

  constructor(file: DiskFile, header: MessageSegmentHeader) {
    this.#file = file;
    this.basePosition = header.basePosition;
    this.#through = header.basePosition;
    this.#unwritten = [encodeSegmentHeader(header)];
  }

  /**
   * Appends an encoded block of messages to the new segment, and indexes it. If the block is compressed, pass
   * its uncompressed content as `opened` when available, so that indexing need not decompress it.
   */
  add(block: Buffer, opened?: OpenPiece): void {
    indexBlock(scratch(block), 0, this.bytes + this.#groupBytes, this.index, opened);
    this.#blocks.push(block);
    this.#groupBytes += block.length;
  }

  /**
   * Appends encoded blocks of messages to the new segment, as a new group that starts at `firstPosition`.
   * Starts no group if `blocks` is empty.
   */
  async addGroup(firstPosition: number, blocks: readonly Buffer[]): Promise<void> {
    if (blocks.length > 0) this.endGroup(firstPosition - 1);
    for (const block of blocks) this.add(block);
    await this.flush();
  }

  endGroup(lastPosition: number): void {
    if (this.#blocks.length === 0) return;
    const group = scratch(Buffer.concat([Buffer.alloc(GROUP_HEADER_BYTES), ...this.#blocks]));
    const firstPosition = this.#through + 1;
    const head = { bytes: this.#groupBytes, blocks: this.#blocks.length, firstPosition, lastPosition };
    encodeGroupHeader(group, 0, head);
    this.index.addGroup(head, this.bytes);
    this.#unwritten.push(group.bytes);
    this.bytes += head.bytes;
    this.#through = lastPosition;
    this.#blocks = [];
    this.#groupBytes = GROUP_HEADER_BYTES;
  }

  /**
   * Writes the buffered messages to the new segment file, if they amount to more than `bytesMin` bytes. A
   * group of messages that is still being built is left for a later call.
   */
  async flush(bytesMin = WRITE_BYTES): Promise<void> {
    if (this.bytes - this.#writtenBytes <= bytesMin) return;
    await writeFully(this.#file, [Buffer.concat(this.#unwritten.splice(0))], this.#writtenBytes);
    this.#writtenBytes = this.bytes;
    if (this.bytes - this.#syncedBytes < SYNC_STEP_BYTES) return;
    await this.#file.sync();
    this.#syncedBytes = this.bytes;
  }
}
