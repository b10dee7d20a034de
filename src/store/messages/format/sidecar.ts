/**
 * The format of a sealed segment's index, which is stored in a sidecar file: a header, the topics, the
 * groups, and a row for each block, sorted by topic.
 *
 * Topics and groups are loaded together under one CRC. Rows are read on demand, so each has its own checksum.
 * The index can be rebuilt from the segment.
 *
 *     header  magic | version | crc of header, topics and groups | topics | groups | blocks |
 *             segment bytes | 0 (u32 each) | segment number | base position | last position (f64 each)
 *     topic   id | messages | first row | rows | first, last position (minus base) | bytes | 0 |
 *             first, newest timestamp (f64)
 *     group   first position (minus base) | offset
 *     row     topic id | offset | length | messages | bytes | first, last position (minus base) |
 *             checksum | newest timestamp (f64)
 *
 * Version 2 is the index of a compressed segment. Its rows are stored in pages (compressed-rows.ts), which
 * are listed after the groups. In place of the 0 fields, the header has the total size of the pages, and a
 * topic has the compressed size of its blocks.
 *
 *     page    end offset, relative to the first page | crc
 */

import { crc32 } from "node:zlib";
import type { Scheduler } from "../../../../common/scheduler.ts";
import { type BlockEntry, ROW_BYTES, scratch } from "./block.ts";
import { encodeRowPage, ROWS_PER_PAGE } from "./compressed-rows.ts";
import type { GrowingIndex, TopicSummary } from "./segment-index.ts";

export const SIDECAR_HEADER_BYTES = 56;
export const TOPIC_BYTES = 48;
export const GROUP_BYTES = 8;
export const PAGE_BYTES = 8;
const MAGIC = 0x5849_474a; // ASCII "JGIX", which identifies a segment's index file.
const PLAIN_VERSION = 1;
const COMPRESSED_VERSION = 2;

export interface SidecarHeader {
  readonly number: number;
  readonly segmentBytes: number;
  readonly basePosition: number;
  readonly lastPosition: number;
  readonly topics: number;
  readonly groups: number;
  readonly blocks: number;
  readonly isCompressed: boolean;
  readonly rowsBytes: number;
}

type Counts = Pick<SidecarHeader, "topics" | "groups" | "blocks" | "isCompressed">;

export function pageListOffset({ topics, groups }: Counts): number {
  return SIDECAR_HEADER_BYTES + topics * TOPIC_BYTES + groups * GROUP_BYTES;
}

/**
 * Returns the offset in the index file at which the block rows begin. Everything before it is loaded when the
 * index is opened.
 */
export function rowsOffset(counts: Counts): number {
  return (
    pageListOffset(counts) + (counts.isCompressed ? Math.ceil(counts.blocks / ROWS_PER_PAGE) * PAGE_BYTES : 0)
  );
}

export function sidecarBytes(header: SidecarHeader): number {
  return rowsOffset(header) + header.rowsBytes;
}

/**
 * Decodes the header of an index file, or returns `null` if the format is not recognised. `isIntactSidecar`
 * verifies the CRC, which covers everything before the rows.
 */
export function decodeSidecarHeader(bytes: Buffer): SidecarHeader | null {
  if (bytes.length < SIDECAR_HEADER_BYTES) return null;
  const version = bytes.readUInt32LE(4);
  const isCompressed = version === COMPRESSED_VERSION;
  if (bytes.readUInt32LE(0) !== MAGIC || (version !== PLAIN_VERSION && !isCompressed)) return null;
  const [number, basePosition, lastPosition] = [32, 40, 48].map((at) => bytes.readDoubleLE(at));
  if (!isCount(number) || !isCount(basePosition) || !isCount(lastPosition)) return null;
  return {
    topics: bytes.readUInt32LE(12),
    groups: bytes.readUInt32LE(16),
    blocks: bytes.readUInt32LE(20),
    segmentBytes: bytes.readUInt32LE(24),
    rowsBytes: isCompressed ? bytes.readUInt32LE(28) : bytes.readUInt32LE(20) * ROW_BYTES,
    ...{ number, basePosition, lastPosition, isCompressed },
  };
}

function isCount(value: number | undefined): value is number {
  return Number.isSafeInteger(value) && (value ?? -1) >= 0;
}

/**
 * Returns whether an index file's CRC is valid. `bytes` must be the whole part of the file before the rows.
 */
export function isIntactSidecar(bytes: Buffer): boolean {
  return crc32(bytes.subarray(12)) === bytes.readUInt32LE(8);
}

/**
 * Computes the checksum of an index row. A cheap hash suffices to detect a damaged row, because the block
 * that it points to has its own CRC.
 */
function rowCheck(view: DataView, at: number): number {
  let check = 0x9e37_79b9;
  for (let i = 0; i < ROW_BYTES; i += 4) {
    if (i !== 28) check = Math.imul(check ^ view.getUint32(at + i, true), 0x0100_0193) ^ (check >>> 15);
  }
  return check >>> 0;
}

/** Decodes the index row at `at`. Returns `null` if it is damaged. */
export function decodeRow(view: DataView, at: number, basePosition: number): BlockEntry | null {
  if (view.getUint32(at + 28, true) !== rowCheck(view, at)) return null;
  return {
    topicId: view.getUint32(at, true),
    offset: view.getUint32(at + 4, true),
    length: view.getUint32(at + 8, true),
    messages: view.getUint32(at + 12, true),
    bytes: view.getUint32(at + 16, true),
    firstPosition: basePosition + view.getUint32(at + 20, true),
    lastPosition: basePosition + view.getUint32(at + 24, true),
    newestTimestampMs: view.getFloat64(at + 32, true),
  };
}

function writeRow(view: DataView, at: number, block: BlockEntry, basePosition: number): void {
  view.setUint32(at, block.topicId, true);
  view.setUint32(at + 4, block.offset, true);
  view.setUint32(at + 8, block.length, true);
  view.setUint32(at + 12, block.messages, true);
  view.setUint32(at + 16, block.bytes, true);
  view.setUint32(at + 20, block.firstPosition - basePosition, true);
  view.setUint32(at + 24, block.lastPosition - basePosition, true);
  view.setFloat64(at + 32, block.newestTimestampMs, true);
  view.setUint32(at + 28, rowCheck(view, at), true);
}

/** The metadata of a segment that its in-memory index does not contain. */
export interface SegmentMetadata {
  readonly number: number;
  readonly bytes: number;
  readonly basePosition: number;
  readonly lastPosition: number;
  readonly isCompressed?: boolean;
}

/** Encodes the index of a finished segment. */
export async function encodeSidecar(
  index: GrowingIndex,
  facts: SegmentMetadata,
  scheduler: Scheduler,
): Promise<Buffer> {
  const { topicCount: topics, groupCount: groups, blockCount: blocks, isCompressed } = index;
  const { basePosition } = facts;
  const rowsAt = rowsOffset({ topics, groups, blocks, isCompressed });
  const { bytes, view } = scratch(Buffer.alloc(rowsAt + (isCompressed ? 0 : blocks * ROW_BYTES)));
  const pages: Buffer[] = [];
  const page: BlockEntry[] = [];
  let at = SIDECAR_HEADER_BYTES;
  let row = 0;
  for (const topicId of Float64Array.from(index.topicIds()).sort()) {
    const own = index.blocksAbove(topicId, basePosition);
    const summary = index.summary(topicId);
    if (summary !== undefined) writeTopic(view, at, summary, own, row, basePosition);
    for (const block of own) {
      if (!isCompressed) writeRow(view, rowsAt + row * ROW_BYTES, block, basePosition);
      else if (page.push(block) === ROWS_PER_PAGE) pages.push(encodeRowPage(page.splice(0)));
      row += 1;
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    at += TOPIC_BYTES;
  }
  if (page.length > 0) pages.push(encodeRowPage(page));
  for (let group = 0; group < groups; group += 1) {
    view.setUint32(at, index.groupFirst(group) - basePosition, true);
    view.setUint32(at + 4, index.groupOffset(group), true);
    at += GROUP_BYTES;
  }
  let pagesBytes = 0;
  for (const deflated of pages) {
    pagesBytes += deflated.length;
    view.setUint32(at, pagesBytes, true);
    view.setUint32(at + 4, crc32(deflated), true);
    at += PAGE_BYTES;
  }
  const version = isCompressed ? COMPRESSED_VERSION : PLAIN_VERSION;
  for (const [i, value] of [MAGIC, version, 0, topics, groups, blocks, facts.bytes, pagesBytes].entries())
    view.setUint32(i * 4, value, true);
  view.setFloat64(32, facts.number, true);
  view.setFloat64(40, basePosition, true);
  view.setFloat64(48, facts.lastPosition, true);
  view.setUint32(8, crc32(bytes.subarray(12, rowsAt)), true);
  return isCompressed ? Buffer.concat([bytes, ...pages]) : bytes;
}

function writeTopic(
  view: DataView,
  at: number,
  summary: TopicSummary,
  blocks: readonly BlockEntry[],
  firstRow: number,
  base: number,
): void {
  const compressedBytes = blocks.reduce((sum, { compressed }) => sum + (compressed?.diskBytes ?? 0), 0);
  view.setUint32(at, blocks[0]?.topicId ?? 0, true);
  view.setUint32(at + 4, summary.messages, true);
  view.setUint32(at + 8, firstRow, true);
  view.setUint32(at + 12, blocks.length, true);
  view.setUint32(at + 16, summary.firstPosition - base, true);
  view.setUint32(at + 20, summary.lastPosition - base, true);
  view.setUint32(at + 24, summary.bytes, true);
  view.setUint32(at + 28, compressedBytes, true);
  view.setFloat64(at + 32, summary.firstTimestampMs, true);
  view.setFloat64(at + 40, summary.newestTimestampMs, true);
}
