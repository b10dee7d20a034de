/**
 * Verifies and indexes the contents of a segment, which is one file of the message store. A segment consists
 * of groups, each of which holds the messages of a range of consecutive positions (see block.ts). New groups
 * are indexed as they are written. Existing files are scanned to detect damage or to rebuild their index.
 */
import { type DiskFile, readFully } from "../../../../common/disk.ts";
import {
  BLOCK_HEADER_BYTES,
  decodeBlockEntry,
  decodeGroupHeader,
  GROUP_HEADER_BYTES,
  type GroupHead,
  isIntactBlock,
  isWithinGroup,
  type Scratch,
  scratch,
} from "../format/block.ts";
import { eachBlockInPiece, isPiece, MESSAGE_PIECE, type OpenPiece, openPiece } from "../format/piece.ts";
import {
  decodeSegmentHeader,
  type MessageSegmentHeader,
  SEGMENT_HEADER_BYTES,
  storeCorrupt,
} from "../format/segment-format.ts";
import type { GrowingIndex } from "../format/segment-index.ts";

/** The number of bytes that are read and verified at a time, which takes a few milliseconds. */
const READ_BYTES = 1024 * 1024;

/**
 * Checks a segment's header and returns the position before its first message. Throws as
 * `decodeSegmentHeader` does.
 */
export async function readBasePosition(file: DiskFile, path: string, number: number): Promise<number> {
  return (await readMessageSegmentHeader(file, path, number)).basePosition;
}

export async function readMessageSegmentHeader(
  file: DiskFile,
  path: string,
  number: number,
): Promise<MessageSegmentHeader> {
  const head = Buffer.alloc(SEGMENT_HEADER_BYTES);
  const got = await readFully(file, head, 0);
  return decodeSegmentHeader(head.subarray(0, got), path, number);
}

/**
 * Adds a stored group of consecutive messages to its segment's index, so that readers can find them. The
 * group starts at `at` in the buffer `from`, and at `offset` in the segment file. The caller must ensure that
 * it is intact.
 */
export function indexGroup(
  from: Scratch,
  at: number,
  offset: number,
  head: GroupHead,
  index: GrowingIndex,
): void {
  index.addGroup(head, offset);
  let block = at + GROUP_HEADER_BYTES;
  for (let i = 0; i < head.blocks; i += 1) block += indexBlock(from, block, offset + block - at, index);
}

/**
 * Adds an intact block of messages to its segment's index, and returns the block's length in bytes. It starts
 * at `at` in the buffer `from`, and at `offset` in the file. A compressed block is decompressed to find its
 * topics, unless `opened` already has its content.
 */
export function indexBlock(
  from: Scratch,
  at: number,
  offset: number,
  index: GrowingIndex,
  opened?: OpenPiece,
): number {
  const entry = decodeBlockEntry(from, at, offset);
  if (isPiece(entry.topicId)) index.isCompressed = true;
  else index.addBlock(entry);
  if (entry.topicId === MESSAGE_PIECE)
    eachBlockInPiece(entry, opened ?? openPiece(from, at), (block, oldestMs) =>
      index.addBlock(block, oldestMs),
    );
  return entry.length;
}

/**
 * Returns whether the stored group of messages at offset `at` of the buffer is undamaged. A group consists of
 * a header (`head`) and blocks of messages. Each block must have a valid checksum, and together they must
 * fill exactly the size that the header states.
 */
function isIntactGroup(from: Scratch, at: number, head: GroupHead): boolean {
  const end = at + head.bytes;
  let block = at + GROUP_HEADER_BYTES;
  for (let i = 0; i < head.blocks; i += 1) {
    if (!isIntactBlock(from, block, end) || !isWithinGroup(from, block, head)) return false;
    block += from.view.getUint32(block, true);
  }
  return block === end && head.blocks > 0;
}

/**
 * A byte range of a segment file that contains only whole groups, the units in which messages are written.
 */
export interface GroupRange {
  readonly from: number;
  readonly to: number;
  /** The stream position just before the first message in this byte range, or `null` if it is unknown. */
  readonly after: number | null;
}

/**
 * Verifies and indexes a segment up to `bytes`, and returns the last position. Positions must follow
 * `basePosition` without a gap. Throws `FatalError` `store_corrupt` with the file and offset of the damage.
 */
export async function scanSegment(
  file: DiskFile,
  path: string,
  bytes: number,
  basePosition: number,
  index: GrowingIndex,
): Promise<number> {
  const range = { from: SEGMENT_HEADER_BYTES, to: bytes, after: basePosition };
  const last = await walkGroups(file, path, range, (chunk, at, offset, head) =>
    indexGroup(chunk, at, offset, head, index),
  );
  return last ?? basePosition;
}

/**
 * Reads the bytes `from` to `to` of a segment file, and calls `onGroup` for each stored group of consecutive
 * messages. Returns the stream position at which the last group ends, or `after` if there is none. Throws
 * `FatalError` `store_corrupt` if the data is damaged.
 */
export async function walkGroups(
  file: DiskFile,
  path: string,
  { from, to, after }: GroupRange,
  onGroup: (chunk: Scratch, at: number, offset: number, head: GroupHead) => void = () => undefined,
): Promise<number | null> {
  let lastPosition = after;
  let offset = from;
  let readBytes = READ_BYTES;
  let reusableBuffer = Buffer.alloc(0);
  while (offset < to) {
    const length = Math.min(readBytes, to - offset);
    if (length > reusableBuffer.length) reusableBuffer = Buffer.allocUnsafeSlow(length);
    const chunk = scratch(reusableBuffer.subarray(0, length));
    if ((await readFully(file, chunk.bytes, offset)) !== chunk.bytes.length)
      throw storeCorrupt(path, "the segment is cut short");
    let at = 0;
    while (at < chunk.bytes.length) {
      const isTail = offset + chunk.bytes.length === to;
      if (!isTail && at + GROUP_HEADER_BYTES > chunk.bytes.length) break;
      const head = decodeGroupHeader(chunk, at);
      if (head === null) throw storeCorrupt(path, `no group begins at byte ${offset + at}`);
      if (at + head.bytes > chunk.bytes.length) {
        if (isTail) throw storeCorrupt(path, `the group at byte ${offset + at} is cut short`);
        readBytes = Math.max(READ_BYTES, head.bytes + BLOCK_HEADER_BYTES);
        break;
      }
      const follows = lastPosition === null || head.firstPosition === lastPosition + 1;
      if (!follows || !isIntactGroup(chunk, at, head)) {
        throw storeCorrupt(path, `the group at byte ${offset + at} has a wrong checksum`);
      }
      onGroup(chunk, at, offset + at, head);
      lastPosition = head.lastPosition;
      at += head.bytes;
    }
    offset += at;
  }
  return lastPosition;
}
