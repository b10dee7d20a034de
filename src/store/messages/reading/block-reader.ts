/** Reads blocks and groups of a segment and verifies their checksums. */
import { readFully } from "../../../../common/disk.ts";
import type { StoredMessage, TopicRef } from "../../../state-machine/message.ts";
import {
  type BlockEntry,
  decodeBlock,
  decodeBlockEntry,
  decodeGroupHeader,
  GROUP_HEADER_BYTES,
  type GroupHead,
  isIntactBlock,
  type Scratch,
  scratch,
} from "../format/block.ts";
import {
  decodePieceRecord,
  type EncodedRecord,
  isPiece,
  MESSAGE_PIECE,
  type OpenPiece,
  openPiece,
  PieceCursor,
} from "../format/piece.ts";
import { storeCorrupt } from "../format/segment-format.ts";
import type { SegmentHandle } from "../segments/segment-catalog.ts";

/**
 * Reads a byte range of a segment, into the buffer `reusableBuffer` if it is large enough. Throws
 * `store_corrupt` if the file is too short.
 */
export async function readSegmentBytes(
  handle: SegmentHandle,
  offset: number,
  end: number,
  reusableBuffer?: Buffer,
): Promise<Scratch> {
  const length = end - offset;
  const bytes =
    reusableBuffer !== undefined && length <= reusableBuffer.length
      ? reusableBuffer.subarray(0, length)
      : Buffer.allocUnsafeSlow(length);
  const got = await readFully(handle.file, bytes, offset);
  if (got !== bytes.length) throw endsEarly(handle, offset + got);
  return scratch(bytes);
}

/**
 * Decodes one stored block of a topic's messages, and calls `take` with each, oldest first. Only positions
 * above `after` and up to `through` are included. If `wanted` is given, decoding may stop after that many
 * messages.
 */
export type Decode<Packed = StoredMessage> = (
  topic: TopicRef,
  after: number,
  through: number,
  take: (message: StoredMessage | Packed) => void,
  wanted?: number,
) => void;

/** The parts of an open segment that are needed to read blocks whose index entries are already known. */
export interface BlockFile extends Pick<SegmentHandle, "path" | "pieces"> {
  readonly reads: Pick<SegmentHandle["reads"], "read">;
  readonly index: { readonly isCompressed: boolean };
  readonly cache?: BlockCache;
}

/** Keeps uncompressed blocks after their checksums have been verified. `offer` may ignore a block. */
export interface BlockCache {
  get(block: BlockEntry): Scratch | undefined;
  offer(block: BlockEntry, bytes: Scratch): void;
}

/** The maximum number of compressed chunks of a message file that one read fetches concurrently. */
const PIECES_AT_ONCE = 8;

/**
 * Reads the blocks, verifies their checksums and passes each to `visit`. `blocks` must be sorted by file
 * offset.
 */
export function readBlocks(
  handle: BlockFile,
  blocks: readonly BlockEntry[],
  visit: (decode: Decode, block: BlockEntry) => void,
): Promise<void> {
  return readBlocksAs(handle, blocks, visit, decodePieceRecord);
}

/** The same as `readBlocks`, but the records of a compressed segment are converted by `messageOf`. */
export async function readBlocksAs<Packed>(
  handle: BlockFile,
  blocks: readonly BlockEntry[],
  visit: (decode: Decode<Packed>, block: BlockEntry) => void,
  messageOf: (record: EncodedRecord, topic: TopicRef) => Packed,
): Promise<void> {
  if (handle.index.isCompressed) return readCompressedBlocks(handle, blocks, visit, messageOf);
  const { cache } = handle;
  const cached = blocks.map((block) => cache?.get(block));
  const bodies = await Promise.all(
    blocks.map(({ offset, length }, place) =>
      cached[place] ? undefined : handle.reads.read(offset, length),
    ),
  );
  for (const [place, block] of blocks.entries()) {
    // Check the cache again, because concurrent readers of one block all waited for the same read.
    const from = cached[place] ?? cache?.get(block) ?? checked(handle, bodies[place], block);
    if (cached[place] === undefined) cache?.offer(block, from);
    visit((topic, after, through, take) => decodeBlock(from, 0, topic, after, through, take), block);
  }
}

async function readCompressedBlocks<Packed>(
  handle: BlockFile,
  blocks: readonly BlockEntry[],
  visit: (decode: Decode<Packed>, block: BlockEntry) => void,
  messageOf: (record: EncodedRecord, topic: TopicRef) => Packed,
): Promise<void> {
  for (let first = 0; first < blocks.length; first += PIECES_AT_ONCE) {
    const some = blocks.slice(first, first + PIECES_AT_ONCE);
    const pieces = await Promise.all(some.map((block) => readPiece(handle, block)));
    for (const [place, block] of some.entries()) {
      visit((topic, after, through, take, wanted = block.messages) => {
        const cursor = new PieceCursor(pieces[place] as OpenPiece);
        cursor.seek(block.topicId);
        const above = Math.max(after, block.firstPosition - 1);
        const last = Math.min(through, block.lastPosition);
        for (let taken = 0, position = 0; taken < wanted && position < last;) {
          if (!cursor.next() || cursor.topicId !== block.topicId) throw doesNotCheck(handle, block);
          position = cursor.position;
          if (position <= above || position > last) continue;
          take(messageOf(cursor, topic));
          taken += 1;
        }
      }, block);
      if (handle.pieces?.scheduler.isDue()) await handle.pieces.scheduler.nextTurn();
    }
  }
}

async function readPiece(handle: BlockFile, block: BlockEntry): Promise<OpenPiece> {
  const { pieces, reads } = handle;
  const cached = pieces?.get(block.offset);
  if (cached !== undefined) return cached;
  const bytes = await reads.read(block.offset, block.length);
  // Check the cache again. While this call waited for the disk, another reader may have decompressed and
  // cached the same chunk of the file.
  const piece = pieces?.get(block.offset) ?? openPiece(checked(handle, bytes, block), 0);
  pieces?.set(block.offset, piece);
  return piece;
}

function endsEarly(handle: BlockFile, end: number): Error {
  return storeCorrupt(handle.path, `the segment ends at byte ${end}, but its index lists more data`);
}

function doesNotCheck(handle: BlockFile, { offset }: BlockEntry): Error {
  return storeCorrupt(handle.path, `the block at byte ${offset} has a wrong checksum`);
}

function checked(handle: BlockFile, bytes: Buffer | undefined, block: BlockEntry): Scratch {
  if (bytes === undefined || bytes.length < block.length)
    throw endsEarly(handle, block.offset + (bytes?.length ?? 0));
  const from = scratch(bytes);
  if (isIntactBlock(from, 0, block.length) && hasBlock(decodeBlockEntry(from, 0, block.offset), block))
    return from;
  throw doesNotCheck(handle, block);
}

/**
 * Returns whether data read from a message file is the block of messages that the file's index said would be
 * there. `found` is the header that was read, and `row` is the index entry. In a compressed file, the header
 * belongs to a chunk of several blocks, so its positions only have to include those of `row`.
 */
export function hasBlock(found: BlockEntry, row: BlockEntry): boolean {
  if (found.length !== row.length) return false;
  if (row.compressed === undefined)
    return found.topicId === row.topicId && found.firstPosition === row.firstPosition;
  return (
    found.topicId === MESSAGE_PIECE &&
    found.firstPosition <= row.firstPosition &&
    found.lastPosition >= row.lastPosition
  );
}

/**
 * Verifies the checksums of a group, a batch of consecutive messages that is stored as a header followed by
 * blocks. Returns the header and the start of each block.
 *
 * The group starts at index `at` of the buffer `from`, which was read from `offset` in the segment file.
 */
export function openGroup(
  handle: SegmentHandle,
  from: Scratch,
  at: number,
  offset: number,
): { readonly head: GroupHead; readonly blocks: readonly number[] } {
  const head = decodeGroupHeader(from, at);
  if (head === null) throw storeCorrupt(handle.path, `no group begins at byte ${offset + at}`);
  const blocks: number[] = [];
  let block = at + GROUP_HEADER_BYTES;
  for (let i = 0; i < head.blocks; i += 1) {
    const isIntact = isIntactBlock(from, block, Math.min(at + head.bytes, from.bytes.length));
    // Also reject a compressed block if the index says that the segment is uncompressed, and vice versa. A
    // reader would silently skip such a block. This happens only if the file was replaced and the index is
    // stale.
    if (!isIntact || isPiece(from.view.getUint32(block + 8, true)) !== handle.index.isCompressed) {
      throw storeCorrupt(handle.path, `the block at byte ${offset + block} has a wrong checksum`);
    }
    blocks.push(block);
    block += from.view.getUint32(block, true);
  }
  return { head, blocks };
}

/** Reads the messages of a block above the position `floor`. Their topic name is left empty. */
export async function messagesAbove(
  handle: SegmentHandle,
  block: BlockEntry,
  floor: number,
): Promise<StoredMessage[]> {
  const messages: StoredMessage[] = [];
  await readBlocks(handle, [block], (decode) =>
    decode({ id: block.topicId, name: "" }, floor, block.lastPosition, (it) => messages.push(it)),
  );
  return messages;
}

/**
 * Returns the index entry of a block, reduced to its messages above the position `floor`. Reads the block
 * only if `floor` lies within it.
 */
export async function partAbove(
  handle: SegmentHandle,
  block: BlockEntry,
  floor: number,
): Promise<BlockEntry> {
  if (block.firstPosition > floor) return block;
  const messages = await messagesAbove(handle, block, floor);
  const bytes = messages.reduce((sum, { payload }) => sum + payload.length, 0);
  return { ...block, messages: messages.length, bytes, firstPosition: messages[0]?.position ?? 0 };
}
