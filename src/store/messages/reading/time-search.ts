/**
 * Finds the stream position for a timestamp. Message timestamps never decrease, so this is a binary search.
 * It runs in memory if possible. Otherwise it first finds the segment, and then searches the block headers
 * within that segment.
 */
import { lowerBound } from "../../../../common/search.ts";
import { JangadaError } from "../../../base/errors.ts";
import {
  BLOCK_HEADER_BYTES,
  decodeBlock,
  decodeBlockEntry,
  decodeBlockStart,
  GROUP_HEADER_BYTES,
} from "../format/block.ts";
import { MESSAGE_PIECE, openPiece, positionSince, TIME_PIECE } from "../format/piece.ts";
import { diskError, storeCorrupt } from "../format/segment-format.ts";
import { TIMESTAMP } from "../memory/message-page.ts";
import type { RecentMessages } from "../memory/recent-messages.ts";
import {
  type Segment,
  type SegmentCatalog,
  type SegmentHandle,
  SegmentReplaced,
} from "../segments/segment-catalog.ts";
import { openGroup, readSegmentBytes } from "./block-reader.ts";

/**
 * A placeholder topic for decoding blocks. The search uses only positions and timestamps, including those of
 * deleted topics.
 */
const ANY_TOPIC = { id: 0, name: "" };

/**
 * Returns the position before the first stored message, of any topic, whose timestamp is `timeMs` or later.
 * Returns the newest position if there is no such message.
 */
export async function positionBefore(
  catalog: SegmentCatalog,
  recent: RecentMessages,
  timeMs: number,
): Promise<number> {
  const { firstPosition, lastPosition } = recent;
  const count = lastPosition - firstPosition + 1;
  const older = lowerBound(count, (i) => recent.fieldAt(firstPosition + i, TIMESTAMP) >= timeMs);
  if (older > 0) return firstPosition + older - 1;
  // Loop invariant: messages up to `after` are older than `timeMs`, and messages above `through` are not.
  let after = 0;
  let through = firstPosition - 1;
  /** The number of the first segment that is known to start at `timeMs` or later. */
  let later = Number.POSITIVE_INFINITY;
  // List the segments again at each step, because retention and rewrites may change them during the search.
  for (let first = catalog.firstAbove(after); first !== null; first = catalog.firstAbove(after)) {
    if (after >= through || first.basePosition >= through) break;
    const segments = catalog.between(after, through).filter(({ number }) => number < later);
    const middle = segments.length > 1 ? segments[segments.length >>> 1] : undefined;
    const { version } = catalog;
    try {
      if (middle === undefined) {
        const end = first.lastPosition;
        const found = await catalog.use(first, (handle) => firstSince(first, handle, timeMs));
        if (found !== null) return Math.min(found - 1, through);
        after = end;
        continue;
      }
      const { position, timestampMs } = await catalog.use(middle, (handle) => checkedStart(middle, handle));
      if (timestampMs < timeMs) after = position;
      else {
        through = Math.min(through, position - 1);
        later = middle.number;
      }
    } catch (error) {
      if (error instanceof JangadaError) throw error;
      if (!(error instanceof SegmentReplaced) && version === catalog.version)
        throw diskError(error, "reading messages");
    }
  }
  return through;
}

/**
 * Returns the position and timestamp of the first message stored in a segment file, for a binary search by
 * time. No checksum is verified, so the values may be corrupt. Throws `store_corrupt` if the position lies
 * outside the segment, because such a position could make the search loop forever.
 */
async function checkedStart(segment: Segment, handle: SegmentHandle): ReturnType<typeof startOf> {
  const start = await startOf(handle, 0);
  if (start.position > segment.basePosition && start.position <= segment.lastPosition) return start;
  throw storeCorrupt(handle.path, "the first block has a wrong checksum");
}

/**
 * Returns the position and timestamp of the message that is stored first in group number `group` of a segment
 * file. A group's messages are arranged by topic, so that need not be its oldest message.
 */
async function startOf(
  handle: SegmentHandle,
  group: number,
): Promise<{ readonly position: number; readonly timestampMs: number }> {
  const offset = handle.index.groupOffset(group) + GROUP_HEADER_BYTES;
  return decodeBlockStart(await readSegmentBytes(handle, offset, offset + BLOCK_HEADER_BYTES), 0);
}

/**
 * Returns the position of a segment's first message at `timeMs` or later, or `null` if there is none.
 *
 * The binary search reads timestamps without verifying their checksums, and verifies only the data around its
 * result. That is safe, because a binary search that one corrupt value has misled always ends next to that
 * value.
 */
async function firstSince(segment: Segment, handle: SegmentHandle, timeMs: number): Promise<number | null> {
  const { index } = handle;
  // Note how many groups of messages the segment has, and its size in bytes, before the first `await`. The
  // two must agree, and more messages may be appended during the search.
  const count = index.groupCount;
  const end = segment.bytes;
  let low = 0;
  let high = count;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((await startOf(handle, middle)).timestampMs >= timeMs) high = middle;
    else low = middle + 1;
  }
  for (let group = Math.max(0, low - 1); group < count; group += 1) {
    const offset = index.groupOffset(group);
    const bytes = await readSegmentBytes(
      handle,
      offset,
      group + 1 < count ? index.groupOffset(group + 1) : end,
    );
    let found = Number.POSITIVE_INFINITY;
    for (const at of openGroup(handle, bytes, 0, offset).blocks) {
      const { topicId, newestTimestampMs } = decodeBlockEntry(bytes, at, at);
      if (topicId === MESSAGE_PIECE || newestTimestampMs < timeMs) continue;
      if (topicId === TIME_PIECE) return positionSince(openPiece(bytes, at), timeMs);
      decodeBlock(bytes, at, ANY_TOPIC, 0, found, ({ position, timestampMs }) => {
        if (timestampMs >= timeMs) found = Math.min(found, position);
      });
    }
    if (Number.isFinite(found)) return found;
  }
  return null;
}
