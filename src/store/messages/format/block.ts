/**
 * The format of stored messages.
 *
 * A group is a range of consecutive positions, stored as one block per topic. A block is the unit of reading:
 * a header with a checksum, then its records, oldest first. After a rewrite, a group may have positions
 * without a message.
 *
 *     group   magic u32 | bytes u32 | crc u32 of the rest of this header | blocks u32 |
 *             first position f64 | positions u32 | 0 u32
 *     block   bytes u32 | crc u32 of all that follows | topic id u32 | records u32 | payload bytes u32 |
 *             span of positions u32 | first position f64 | first offset f64 | first timestamp f64 |
 *             newest timestamp f64 | records
 *     record  position delta varint | flags u8 | payload bytes varint | [more flags u8 | [publisher]] |
 *             [timestamp delta] | [expiry] | [content type] | [session number] | [properties] | payload
 *
 * A record omits the publisher, timestamp, content type and session number when they equal those of the
 * previous record. All but the timestamp start out empty.
 *
 * Every bit of `flags` is in use, so the impossible QoS 3 says that `more flags` follows. That byte holds the
 * real QoS, and has bits to spare. It is written from cluster version 10.
 */

import { crc32 } from "node:zlib";
import { assertInvariant } from "../../../base/errors.ts";
import { NO_PROPERTIES } from "../../../state-machine/command.ts";
import type { StoredMessage, TopicRef } from "../../../state-machine/message.ts";
import { isSamePublisher, type Publisher } from "../../../state-machine/publisher.ts";
import { decodeStoredPublisher, storedPublisherBytesMax, writeStoredPublisher } from "./stored-publisher.ts";
import { RecordReader, UTF8_BYTES_PER_UNIT, writeVarint } from "./varints.ts";

export const GROUP_HEADER_BYTES = 32;
export const BLOCK_HEADER_BYTES = 56;
/** The size of one block's row in the index of an uncompressed segment (sidecar.ts). */
export const ROW_BYTES = 40;
/**
 * The maximum size of a record's numbers and flags, excluding its payload, content type and properties. It
 * includes the three bytes which say that a message has no publisher, after one that had.
 */
const RECORD_BYTES_MAX = 40;
/** The maximum additional overhead of a record that has a session number or properties. */
const RECORD_EXTRA_BYTES_MAX = 16;
const GROUP_MAGIC = 0x5052_474a; // ASCII "JGRP", which marks the start of a group of messages on disk.

const FLAG_QOS = 0b11;
export const FLAG_RETAIN = 0b100;
export const FLAG_EXPIRY = 0b1000;
const FLAG_TIME = 0b1_0000;
export const FLAG_CONTENT_TYPE = 0b10_0000;
export const FLAG_SESSION = 0b100_0000;
export const FLAG_PROPERTIES = 0b1000_0000;
/** The value of the QoS bits in a record that has a second byte of flags. */
const HAS_MORE_FLAGS = 0b11;
const MORE_FLAG_PUBLISHER = 0b100;

/**
 * A buffer and a `DataView` of the same memory. Headers are accessed through the view, and records through
 * the buffer.
 */
export interface Scratch {
  readonly bytes: Buffer;
  readonly view: DataView;
}

export function scratch(bytes: Buffer): Scratch {
  return { bytes, view: new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength) };
}

export interface GroupHead {
  readonly bytes: number;
  readonly blocks: number;
  readonly firstPosition: number;
  readonly lastPosition: number;
}

/**
 * The index entry of a block, which stores consecutive messages of one topic. `offset` is the block's byte
 * offset in the segment file.
 */
export interface BlockEntry {
  readonly topicId: number;
  readonly offset: number;
  readonly length: number;
  readonly messages: number;
  readonly bytes: number;
  readonly firstPosition: number;
  readonly lastPosition: number;
  readonly newestTimestampMs: number;
  /**
   * The size of this block of messages before and after compression, if its segment file is compressed.
   * Several blocks may then be compressed together, and `offset` and `length` refer to that whole chunk of
   * the file.
   */
  readonly compressed?: CompressedBlockSizes | undefined;
}

export interface CompressedBlockSizes {
  /** The size of the block's records before compression. */
  readonly recordBytes: number;
  /** The bytes of the segment file and its index that are attributed to this block. */
  readonly diskBytes: number;
}

/**
 * Estimates the disk usage of the messages that remain in a block, after retention has removed those up to
 * the position `floor`. Returns 0 if none remain.
 *
 * An uncompressed block counts in full as long as any message remains. That would be too coarse for a
 * compressed block, which may hold weeks of messages. Its size is scaled by the fraction of its positions
 * that remain.
 */
export function diskBytesOf(
  { length, compressed, firstPosition, lastPosition }: BlockEntry,
  floor = 0,
): number {
  if (lastPosition <= floor) return 0;
  if (compressed === undefined) return length + ROW_BYTES;
  return compressed.diskBytes * Math.min(1, (lastPosition - floor) / (lastPosition - firstPosition + 1));
}

/** Returns an upper bound on the encoded size of a message's record, in bytes. */
export function encodedBytesMaxOf({
  payload,
  contentType,
  sessionNumber,
  properties,
  publisher,
}: StoredMessage): number {
  const extra = sessionNumber !== 0 || properties.length > 0 ? properties.length + RECORD_EXTRA_BYTES_MAX : 0;
  return (
    payload.length +
    contentType.length * UTF8_BYTES_PER_UNIT +
    RECORD_BYTES_MAX +
    extra +
    (publisher === null ? 0 : storedPublisherBytesMax(publisher))
  );
}

export function encodeGroupHeader(to: Scratch, at: number, head: GroupHead): void {
  const { view } = to;
  view.setUint32(at, GROUP_MAGIC, true);
  view.setUint32(at + 4, head.bytes, true);
  view.setUint32(at + 12, head.blocks, true);
  view.setFloat64(at + 16, head.firstPosition, true);
  view.setUint32(at + 24, head.lastPosition - head.firstPosition + 1, true);
  view.setUint32(at + 28, 0, true);
  view.setUint32(at + 8, groupCrc(to.bytes, at), true);
}

function groupCrc(bytes: Buffer, at: number): number {
  return crc32(bytes.subarray(at + 12, at + GROUP_HEADER_BYTES), bytes.readUInt32LE(at + 4));
}

/** Decodes the group header at `at`. Returns `null` if there is no valid header. */
export function decodeGroupHeader(from: Scratch, at: number): GroupHead | null {
  const { bytes, view } = from;
  if (at + GROUP_HEADER_BYTES > bytes.length || view.getUint32(at, true) !== GROUP_MAGIC) return null;
  if (view.getUint32(at + 8, true) !== groupCrc(bytes, at)) return null;
  const firstPosition = view.getFloat64(at + 16, true);
  return {
    bytes: view.getUint32(at + 4, true),
    blocks: view.getUint32(at + 12, true),
    firstPosition,
    lastPosition: firstPosition + view.getUint32(at + 24, true) - 1,
  };
}

/**
 * Encodes one topic's messages for storage, into `to` at offset `start`, and returns the end offset. The
 * caller must ensure that `to` is large enough.
 *
 * The messages form a linked list of indexes for `messageAt`: `first`, `next[first]` and so on, until -1.
 */
export function encodeBlock(
  to: Scratch,
  start: number,
  messageAt: (index: number) => StoredMessage,
  first: number,
  next: Int32Array,
): number {
  const { bytes } = to;
  const head = messageAt(first);
  let at = start + BLOCK_HEADER_BYTES;
  let count = 0;
  let payloadBytes = 0;
  let position = head.position;
  let timestampMs = head.timestampMs;
  let contentType = "";
  let sessionNumber = 0;
  let publisher: Publisher | null = null;
  for (let index = first; index !== -1; index = next[index] ?? -1) {
    const message = index === first ? head : messageAt(index);
    const payload = message.payload;
    assertInvariant(message.offset === head.offset + count, "offsets of a topic are contiguous");
    assertInvariant(message.timestampMs >= timestampMs, "time never moves backwards");
    const isNewPublisher = !isSamePublisher(message.publisher, publisher);
    let flags: number = isNewPublisher ? HAS_MORE_FLAGS : message.qos;
    if (message.retain) flags |= FLAG_RETAIN;
    if (message.expiresAtMs !== 0) flags |= FLAG_EXPIRY;
    if (message.timestampMs !== timestampMs) flags |= FLAG_TIME;
    if (message.contentType !== contentType) flags |= FLAG_CONTENT_TYPE;
    if (message.sessionNumber !== sessionNumber) flags |= FLAG_SESSION;
    if (message.properties.length > 0) flags |= FLAG_PROPERTIES;
    at = writeVarint(bytes, at, message.position - position);
    bytes[at++] = flags;
    at = writeVarint(bytes, at, payload.length);
    if (isNewPublisher) {
      publisher = message.publisher;
      bytes[at++] = message.qos | MORE_FLAG_PUBLISHER;
      at = writeStoredPublisher(bytes, at, publisher);
    }
    if (flags > FLAG_RETAIN + FLAG_QOS) {
      if ((flags & FLAG_TIME) !== 0) at = writeVarint(bytes, at, message.timestampMs - timestampMs);
      if ((flags & FLAG_EXPIRY) !== 0) at = writeVarint(bytes, at, message.expiresAtMs);
      if ((flags & FLAG_CONTENT_TYPE) !== 0) {
        const length = Buffer.byteLength(message.contentType);
        at = writeVarint(bytes, at, length);
        at += bytes.write(message.contentType, at, "utf8");
        contentType = message.contentType;
      }
      if ((flags & FLAG_SESSION) !== 0) at = writeVarint(bytes, at, message.sessionNumber);
      if ((flags & FLAG_PROPERTIES) !== 0) {
        at = writeVarint(bytes, at, message.properties.length);
        bytes.set(message.properties, at);
        at += message.properties.length;
      }
      sessionNumber = message.sessionNumber;
    }
    bytes.set(payload, at);
    at += payload.length;
    position = message.position;
    timestampMs = message.timestampMs;
    payloadBytes += payload.length;
    count += 1;
  }
  sealBlock(to, start, at, {
    topicId: head.topic.id,
    messages: count,
    bytes: payloadBytes,
    firstPosition: head.position,
    lastPosition: position,
    firstOffset: head.offset,
    firstTimestampMs: head.timestampMs,
    newestTimestampMs: timestampMs,
  });
  return at;
}

export interface BlockHead extends Omit<BlockEntry, "offset" | "length" | "compressed"> {
  readonly firstOffset: number;
  readonly firstTimestampMs: number;
}

/** Writes the header and the checksum of a block whose records are in place. */
export function sealBlock({ bytes, view }: Scratch, start: number, end: number, head: BlockHead): void {
  view.setUint32(start, end - start, true);
  view.setUint32(start + 8, head.topicId, true);
  view.setUint32(start + 12, head.messages, true);
  view.setUint32(start + 16, head.bytes, true);
  view.setUint32(start + 20, head.lastPosition - head.firstPosition, true);
  view.setFloat64(start + 24, head.firstPosition, true);
  view.setFloat64(start + 32, head.firstOffset, true);
  view.setFloat64(start + 40, head.firstTimestampMs, true);
  view.setFloat64(start + 48, head.newestTimestampMs, true);
  view.setUint32(start + 4, crc32(bytes.subarray(start + 8, end)), true);
}

/**
 * Decodes the block header at index `at` of the buffer into an index entry. `offset` is the block's offset in
 * the segment file.
 */
export function decodeBlockEntry(from: Scratch, at: number, offset: number): BlockEntry {
  const { view } = from;
  const firstPosition = view.getFloat64(at + 24, true);
  return {
    topicId: view.getUint32(at + 8, true),
    offset,
    length: view.getUint32(at, true),
    messages: view.getUint32(at + 12, true),
    bytes: view.getUint32(at + 16, true),
    firstPosition,
    lastPosition: firstPosition + view.getUint32(at + 20, true),
    newestTimestampMs: view.getFloat64(at + 48, true),
  };
}

/** Returns the position and timestamp of the first message of the block at `at`, from the block's header. */
export function decodeBlockStart(
  { view }: Scratch,
  at: number,
): { readonly position: number; readonly timestampMs: number } {
  return { position: view.getFloat64(at + 24, true), timestampMs: view.getFloat64(at + 40, true) };
}

/**
 * Returns whether the block at `at` is intact: it ends at or before `end`, its checksum matches, and its
 * header fields are plausible.
 */
export function isIntactBlock(from: Scratch, at: number, end: number): boolean {
  if (at + BLOCK_HEADER_BYTES > end) return false;
  const { bytes, view } = from;
  const length = view.getUint32(at, true);
  if (length < BLOCK_HEADER_BYTES || at + length > end) return false;
  if (crc32(bytes.subarray(at + 8, at + length)) !== view.getUint32(at + 4, true)) return false;
  const records = view.getUint32(at + 12, true);
  const firstPosition = view.getFloat64(at + 24, true);
  const firstOffset = view.getFloat64(at + 32, true);
  return (
    records > 0 &&
    records - 1 <= view.getUint32(at + 20, true) &&
    view.getUint32(at + 16, true) <= length &&
    isWhole(firstPosition) &&
    isWhole(firstOffset) &&
    isWhole(firstOffset + records) &&
    isWhole(view.getFloat64(at + 40, true)) &&
    isWhole(view.getFloat64(at + 48, true))
  );
}

/**
 * Checks a stored block of messages, at offset `at` of the buffer, against `head`, the header of the
 * enclosing group of blocks. Returns whether the messages' stream positions all lie in the range that the
 * header states.
 */
export function isWithinGroup(from: Scratch, at: number, head: GroupHead): boolean {
  const { firstPosition, lastPosition } = decodeBlockEntry(from, at, at);
  return firstPosition >= head.firstPosition && lastPosition <= head.lastPosition;
}

function isWhole(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}

/**
 * Decodes a verified block, and passes each message above `after` and up to `through` to `take`, oldest
 * first. Payloads are views of `from`. `publisherIn` is called wherever the publisher changes.
 */
export function decodeBlock(
  from: Scratch,
  start: number,
  topic: TopicRef,
  after: number,
  through: number,
  take: (message: StoredMessage) => void,
  publisherIn = decodeStoredPublisher,
): void {
  const { bytes, view } = from;
  const reader = new RecordReader(bytes, start + BLOCK_HEADER_BYTES, start + view.getUint32(start, true));
  const count = view.getUint32(start + 12, true);
  const firstOffset = view.getFloat64(start + 32, true);
  let position = view.getFloat64(start + 24, true);
  let timestampMs = view.getFloat64(start + 40, true);
  let contentType = "";
  let sessionNumber = 0;
  let publisher: Publisher | null = null;
  for (let i = 0; i < count; i += 1) {
    position += reader.varint();
    if (position > through) return;
    const flags = reader.byte();
    const length = reader.varint();
    const moreFlags = (flags & FLAG_QOS) === HAS_MORE_FLAGS ? reader.byte() : flags & FLAG_QOS;
    if ((moreFlags & MORE_FLAG_PUBLISHER) !== 0)
      publisher = publisherIn(bytes, reader.skip(reader.varint()), reader.at);
    let expiresAtMs = 0;
    let properties = NO_PROPERTIES;
    if (flags > FLAG_RETAIN + FLAG_QOS) {
      if ((flags & FLAG_TIME) !== 0) timestampMs += reader.varint();
      if ((flags & FLAG_EXPIRY) !== 0) expiresAtMs = reader.varint();
      if ((flags & FLAG_CONTENT_TYPE) !== 0) {
        const typeLength = reader.varint();
        const typeStart = reader.skip(typeLength);
        contentType = bytes.toString("utf8", typeStart, typeStart + typeLength);
      }
      if ((flags & FLAG_SESSION) !== 0) sessionNumber = reader.varint();
      if ((flags & FLAG_PROPERTIES) !== 0) {
        const propertyBytes = reader.varint();
        const propertiesStart = reader.skip(propertyBytes);
        properties = new Uint8Array(bytes.buffer, bytes.byteOffset + propertiesStart, propertyBytes);
      }
    }
    const payloadStart = reader.skip(length);
    if (position <= after) continue;
    take({
      position,
      offset: firstOffset + i,
      topic,
      timestampMs,
      payload: new Uint8Array(bytes.buffer, bytes.byteOffset + payloadStart, length),
      contentType,
      qos: qosFromRecordFlags(moreFlags),
      retain: (flags & FLAG_RETAIN) !== 0,
      expiresAtMs,
      properties,
      sessionNumber,
      publisher,
    });
  }
}

export function qosFromRecordFlags(flags: number): 0 | 1 | 2 {
  const qos = flags & FLAG_QOS;
  return qos === 0 ? 0 : qos === 1 ? 1 : 2;
}
