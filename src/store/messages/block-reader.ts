/** Reads blocks and groups of a segment and verifies their checksums. */
import { readFully } from "../../../common/disk.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import {
  type BlockEntry,
  decodeBlock,
  decodeGroupHeader,
  GROUP_HEADER_BYTES,
  type GroupHead,
  isSoundBlock,
  type Scratch,
  scratch,
} from "./block.js";
import type { SegmentHandle } from "./segment-catalog.js";
import { corrupt } from "./segment-format.js";

/** Bytes of a segment; throws `store_corrupt` when they are not there. */
export async function readBytes(handle: SegmentHandle, offset: number, end: number): Promise<Scratch> {
  const bytes = Buffer.allocUnsafeSlow(end - offset);
  const got = await readFully(handle.file, bytes, offset);
  if (got !== bytes.length) throw endsEarly(handle, offset + got);
  return scratch(bytes);
}

/** Reads blocks (in order of offset), checks them and hands the bytes of each to `visit`. */
export async function readBlocks(
  handle: SegmentHandle,
  blocks: readonly BlockEntry[],
  visit: (from: Scratch, block: BlockEntry) => void,
): Promise<void> {
  const bodies = await Promise.all(blocks.map(({ offset, length }) => handle.reads.read(offset, length)));
  for (const [place, block] of blocks.entries()) {
    const bytes = bodies[place];
    if (bytes === undefined || bytes.length < block.length)
      throw endsEarly(handle, block.offset + (bytes?.length ?? 0));
    const from = scratch(bytes);
    checkBlock(handle, from, block);
    visit(from, block);
  }
}

function endsEarly(handle: SegmentHandle, end: number): Error {
  return corrupt(handle.path, `the segment ends at byte ${end}, its index goes on`);
}

function checkBlock(handle: SegmentHandle, from: Scratch, block: BlockEntry): void {
  const { view } = from;
  const isTheOne =
    view.getUint32(0, true) === block.length &&
    view.getUint32(8, true) === block.topicId &&
    view.getFloat64(24, true) === block.firstPosition;
  if (!isTheOne || !isSoundBlock(from, 0, block.length)) {
    throw corrupt(handle.path, `the block at byte ${block.offset} does not check`);
  }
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
    if (!isSoundBlock(from, block, Math.min(at + head.bytes, from.bytes.length))) {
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
  await readBlocks(handle, [block], (from) =>
    decodeBlock(from, 0, { id: block.topicId, name: "" }, floor, block.lastPosition, (it) =>
      messages.push(it),
    ),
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
