/** Reads blocks and groups of a segment and verifies their checksums. */
import { readFully } from "../../../common/disk.js";
import type { StoredMessage, TopicRef } from "../../state-machine/effects.js";
import {
  type BlockEntry,
  decodeBlock,
  decodeBlockEntry,
  decodeGroupHeader,
  GROUP_HEADER_BYTES,
  type GroupHead,
  isSoundBlock,
  type Scratch,
  scratch,
} from "./block.js";
import { isPiece, MESSAGE_PIECE, type OpenPiece, openPiece, PieceCursor, unpack } from "./piece.js";
import type { SegmentHandle } from "./segment-catalog.js";
import { corrupt } from "./segment-format.js";

/** Bytes of a segment, in `room` if they fit there; throws `store_corrupt` when they are not there. */
export async function readBytes(
  handle: SegmentHandle,
  offset: number,
  end: number,
  room?: Buffer,
): Promise<Scratch> {
  const length = end - offset;
  const bytes =
    room !== undefined && length <= room.length ? room.subarray(0, length) : Buffer.allocUnsafeSlow(length);
  const got = await readFully(handle.file, bytes, offset);
  if (got !== bytes.length) throw endsEarly(handle, offset + got);
  return scratch(bytes);
}

/** Gives a block's messages above `after` and up to `through`, oldest first. It may stop after `wanted` of them. */
export type Decode = (
  topic: TopicRef,
  after: number,
  through: number,
  take: (message: StoredMessage) => void,
  wanted?: number,
) => void;

/** What it takes to read the blocks whose rows are known. */
export interface BlockFile extends Pick<SegmentHandle, "path" | "reads" | "pieces"> {
  readonly index: { readonly isPacked: boolean };
}

/** Pieces that are read together. */
const PIECES_AT_ONCE = 8;

/** Reads blocks (in order of offset), checks them and hands each to `visit`. */
export async function readBlocks(
  handle: BlockFile,
  blocks: readonly BlockEntry[],
  visit: (decode: Decode, block: BlockEntry) => void,
  messageOf = unpack,
): Promise<void> {
  if (handle.index.isPacked) return readPackedBlocks(handle, blocks, visit, messageOf);
  const bodies = await Promise.all(blocks.map(({ offset, length }) => handle.reads.read(offset, length)));
  for (const [place, block] of blocks.entries()) {
    const from = checked(handle, bodies[place], block);
    visit((topic, after, through, take) => decodeBlock(from, 0, topic, after, through, take), block);
  }
}

async function readPackedBlocks(
  handle: BlockFile,
  blocks: readonly BlockEntry[],
  visit: (decode: Decode, block: BlockEntry) => void,
  messageOf: typeof unpack,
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
        for (let [taken, position] = [0, 0]; taken < wanted && position < last; ) {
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
  // Another block of the same piece may have come first.
  const piece = pieces?.get(block.offset) ?? openPiece(checked(handle, bytes, block), 0);
  pieces?.set(block.offset, piece);
  return piece;
}

function endsEarly(handle: BlockFile, end: number): Error {
  return corrupt(handle.path, `the segment ends at byte ${end}, its index goes on`);
}

function doesNotCheck(handle: BlockFile, { offset }: BlockEntry): Error {
  return corrupt(handle.path, `the block at byte ${offset} does not check`);
}

function checked(handle: BlockFile, bytes: Buffer | undefined, block: BlockEntry): Scratch {
  if (bytes === undefined || bytes.length < block.length)
    throw endsEarly(handle, block.offset + (bytes?.length ?? 0));
  const from = scratch(bytes);
  if (isSoundBlock(from, 0, block.length) && hasBlock(decodeBlockEntry(from, 0, block.offset), block))
    return from;
  throw doesNotCheck(handle, block);
}

/** Whether the block or piece with this header is the one that a row of the index means. */
export function hasBlock(found: BlockEntry, row: BlockEntry): boolean {
  if (found.length !== row.length) return false;
  if (row.packed === undefined)
    return found.topicId === row.topicId && found.firstPosition === row.firstPosition;
  return (
    found.topicId === MESSAGE_PIECE &&
    found.firstPosition <= row.firstPosition &&
    found.lastPosition >= row.lastPosition
  );
}

/** The group at `at`, and where each of its blocks begins, all of them checked. `offset` is where `from` begins in the segment. */
export function openGroup(
  handle: SegmentHandle,
  from: Scratch,
  at: number,
  offset: number,
): { readonly head: GroupHead; readonly blocks: readonly number[] } {
  const head = decodeGroupHeader(from, at);
  if (head === null) throw corrupt(handle.path, `no group begins at byte ${offset + at}`);
  const blocks: number[] = [];
  let block = at + GROUP_HEADER_BYTES;
  for (let i = 0; i < head.blocks; i += 1) {
    const isSound = isSoundBlock(from, block, Math.min(at + head.bytes, from.bytes.length));
    // A reader would pass over the other kind, which it can meet only with the index of a replaced file.
    if (!isSound || isPiece(from.view.getUint32(block + 8, true)) !== handle.index.isPacked) {
      throw corrupt(handle.path, `the block at byte ${offset + block} does not check`);
    }
    blocks.push(block);
    block += from.view.getUint32(block, true);
  }
  return { head, blocks };
}

/** The messages of a block above `floor`, whose topic has no name. */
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

/** The part of a block above `floor`. The block is read only if the floor lies within it. */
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
