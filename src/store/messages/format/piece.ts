/**
 * The file format of compressed messages.
 *
 * A long range of consecutive messages (a group) is sorted by topic and split into chunks called pieces. Each
 * piece is compressed separately. Topic ids ascend within a piece, but not always from one piece to the next.
 * There are two kinds:
 * - `MESSAGE_PIECE` has the content `messages` below. Each `head` describes consecutive messages of one
 *   topic, and each `record` has the data of one message.
 * - `TIME_PIECE` has the content `times`, which maps timestamps to positions. These pieces come first in
 *   their group, and allow a search by time without decompressing any message.
 *
 *     piece     block header | first topic id u32 | last topic id u32 |
 *               content, deflated unless that saves too little
 *     messages  bytes of the heads u32 | heads | [bytes of the runs u32 | runs] | records
 *     head      topic id delta | messages | first offset |
 *               for each message: position delta | time delta | bytes of its record
 *     run       messages | publisher
 *     record    flags u8 | [expiry] | [content type] | [session number] | [properties] | payload
 *     times     position delta | time delta ...
 *               one pair for each millisecond with a message, in position order
 *
 * Heads and times are varints. In each head, the deltas start from the piece's first position and time.
 *
 * A run gives the publisher of the next messages, so a device's name is stored once and not with each of its
 * readings. A piece has runs only if a message has a publisher, which is possible from cluster version 10.
 * `HAS_RUNS` is then added to the bytes of the heads. No piece refers to another, so a publisher is erased
 * with its messages.
 *
 * A piece has the same header and checksum as an uncompressed block (block.ts), so the same code can verify,
 * copy and salvage both. The header's "topic id" field holds the kind of piece, and its "first offset" field
 * holds the content's uncompressed size.
 */

import { constants, deflateRawSync, inflateRawSync } from "node:zlib";
import { assertInvariant } from "../../../base/errors.ts";
import { NO_PROPERTIES } from "../../../state-machine/command.ts";
import type { StoredMessage, TopicRef } from "../../../state-machine/message.ts";
import type { Publisher } from "../../../state-machine/publisher.ts";
import { MessageView } from "../../series/message-view.ts";
import {
  BLOCK_HEADER_BYTES,
  type BlockEntry,
  type BlockHead,
  decodeBlockStart,
  FLAG_CONTENT_TYPE,
  FLAG_EXPIRY,
  FLAG_PROPERTIES,
  FLAG_RETAIN,
  FLAG_SESSION,
  qosFromRecordFlags,
  type Scratch,
  scratch,
  sealBlock,
} from "./block.ts";
import { storeCorrupt } from "./segment-format.ts";
import { decodeStoredPublisher } from "./stored-publisher.ts";
import { RecordReader, writeVarint } from "./varints.ts";

export const MESSAGE_PIECE = 0xffff_fffe;
export const TIME_PIECE = 0xffff_fffd;
export const HEADS_AT = 4;
export const HAS_RUNS = 2 ** 31;
/** The size of the field that precedes a piece's runs. */
export const RUNS_LENGTH_BYTES = 4;
const CONTENT_AT = BLOCK_HEADER_BYTES + 8;
/**
 * The maximum size of one chunk of messages after decompression. Even the largest possible message fits, with
 * its properties.
 */
const CONTENT_BYTES_MAX = 64 * 1024 * 1024;
/**
 * The zlib compression level. Higher levels save only a few percent on sensor readings, and take twice as
 * long.
 */
const LEVEL = 4;
/**
 * Data larger than this is compressed at zlib's fastest level, and only if a sample of it shrinks. This
 * limits how long the event loop is blocked. Such data is always a single large message, so the work cannot
 * be split into smaller steps.
 */
const LONG_BYTES = 64 * 1024;
export const SAMPLE_BYTES = 8 * 1024;
/**
 * The highest ratio of compressed to original size at which data is stored compressed. A smaller saving is
 * not worth decompressing on every read.
 */
export const DEFLATED_RATIO_MAX = 7 / 8;

export function isPiece(topicId: number): boolean {
  return topicId === MESSAGE_PIECE || topicId === TIME_PIECE;
}

/**
 * Takes over the memory of zlib's output without copying it. A finished zlib stream holds its output buffer
 * until the next full garbage collection, so compressing one file would accumulate tens of megabytes.
 */
function takeOutput(output: Buffer, chunkSize: number): Buffer {
  const { buffer, byteOffset, length } = output;
  // A small buffer is part of Node's shared pool, and output of several chunks is already a copy.
  if (chunkSize <= Buffer.poolSize / 2 || length === 0 || length >= chunkSize) return output;
  return Buffer.from(structuredClone(buffer, { transfer: [buffer as ArrayBuffer] }), byteOffset, length);
}

export function deflate(content: Buffer, finishFlush: number = constants.Z_FINISH): Buffer {
  // Give zlib a small output buffer, because its default is larger than the usual input here. The more buffer
  // memory is allocated, the more often V8 runs a full garbage collection.
  const chunkSize = 1024 + (content.length >>> 2);
  const level = content.length > LONG_BYTES ? 1 : LEVEL;
  return takeOutput(deflateRawSync(content, { chunkSize, level, finishFlush }), chunkSize);
}

/** Decompresses the bytes. Returns `null` if they are invalid or the result would exceed `bytesMax`. */
export function inflate(deflated: Buffer, bytesMax: number): Buffer | null {
  try {
    // Add some spare bytes to the output buffer, so that zlib needs no second buffer to detect the end.
    const chunkSize = bytesMax + 64;
    return takeOutput(inflateRawSync(deflated, { chunkSize, maxOutputLength: bytesMax }), chunkSize);
  } catch {
    return null;
  }
}

/**
 * Deflates the sections of `content` that end at the offsets `cuts`, and the rest, into one stream. Each
 * section gets its own Huffman codes, so that names, numbers and payloads do not lengthen each other's codes.
 */
function deflateSections(content: Buffer, cuts: readonly number[]): Buffer {
  if (cuts.length === 0) return deflate(content);
  const sections = cuts.map((end, at) =>
    deflate(content.subarray(cuts[at - 1] ?? 0, end), constants.Z_SYNC_FLUSH),
  );
  return Buffer.concat([...sections, deflate(content.subarray(cuts.at(-1)))]);
}

function shortened(content: Buffer, cuts: readonly number[] = []): Buffer {
  if (content.length > LONG_BYTES) {
    const sample = content.subarray(content.length >>> 1).subarray(0, SAMPLE_BYTES);
    if (shortened(sample) === sample) return content;
  }
  const deflated = deflateSections(content, cuts);
  return deflated.length < content.length * DEFLATED_RATIO_MAX ? deflated : content;
}

export function encodePiece(
  head: Omit<BlockHead, "bytes" | "firstOffset">,
  content: Buffer,
  [firstTopicId, lastTopicId]: readonly [number, number] = [0, 0],
  cuts: readonly number[] = [],
): Buffer {
  const stored = shortened(content, cuts);
  const to = scratch(Buffer.allocUnsafe(CONTENT_AT + stored.length));
  to.view.setUint32(BLOCK_HEADER_BYTES, firstTopicId, true);
  to.view.setUint32(BLOCK_HEADER_BYTES + 4, lastTopicId, true);
  to.bytes.set(stored, CONTENT_AT);
  sealBlock(to, 0, to.bytes.length, { ...head, bytes: 0, firstOffset: content.length });
  return to.bytes;
}

/**
 * Returns the lowest and highest topic id in a stored block of messages. The two can differ only if the block
 * is compressed, because an uncompressed block holds one topic. Both are 0 if the block holds a lookup table
 * of timestamps instead of messages.
 */
export function topicRangeOf(block: Buffer): readonly [number, number] {
  const topicId = block.readUInt32LE(8);
  if (!isPiece(topicId)) return [topicId, topicId];
  return [block.readUInt32LE(BLOCK_HEADER_BYTES), block.readUInt32LE(BLOCK_HEADER_BYTES + 4)];
}

export function contentBytesOf({ view }: Scratch, at: number): number {
  return view.getFloat64(at + 32, true);
}

export interface OpenPiece {
  readonly position: number;
  readonly timestampMs: number;
  readonly content: Buffer;
  /**
   * Where the last lookup of a topic stopped in this decompressed chunk of messages. The chunk is sorted by
   * topic id, so a lookup of a higher id can continue from there. The chunk stores message headers and bodies
   * separately, hence the two byte offsets: `headsAt` for headers and `end` for bodies. `runAt` and
   * `runTaken` are the start of the current run of publishers, and how many of its messages were passed.
   */
  sought?: Readonly<{ topicId: number; headsAt: number; end: number; runAt: number; runTaken: number }>;
}

/**
 * Decompresses the chunk of a segment file that starts at offset `at` of the buffer `from`. The caller must
 * have verified its checksum. Throws `FatalError` `store_corrupt` if it cannot be decompressed.
 */
export function openPiece(from: Scratch, at: number): OpenPiece {
  const { position, timestampMs } = decodeBlockStart(from, at);
  const stored = from.bytes.subarray(at + CONTENT_AT, at + from.view.getUint32(at, true));
  const bytes = contentBytesOf(from, at);
  const content = stored.length === bytes ? stored : inflate(stored, Math.min(bytes, CONTENT_BYTES_MAX));
  if (content?.length !== bytes)
    throw storeCorrupt(`the messages from position ${position}`, "they do not inflate");
  return { position, timestampMs, content };
}

/** A message whose record is still encoded, in `bytes` from `start` to `end`. */
export interface EncodedRecord {
  readonly topicId: number;
  readonly position: number;
  readonly offset: number;
  readonly timestampMs: number;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
  readonly publisher: Publisher | null;
}

/** Iterates over the publishers of a piece's messages, and decodes each only if it is asked for. */
class RunCursor {
  /** Where the current run starts, and how many of its messages have been passed. */
  at: number;
  taken = 0;
  /** Where the current run's publisher starts and ends, without its length. */
  start = 0;
  end = 0;
  readonly #runs: RecordReader;
  #messages = 0;
  #publisher: Publisher | null | undefined = null;

  constructor(bytes: Buffer, start: number, end: number) {
    this.at = start;
    this.#runs = new RecordReader(bytes, start, end);
  }

  get publisher(): Publisher | null {
    if (this.#publisher === undefined)
      this.#publisher = decodeStoredPublisher(this.#runs.bytes, this.start, this.end);
    return this.#publisher;
  }

  /** Moves to the next message. */
  next(): void {
    if (this.taken === this.#messages) this.moveTo(this.#runs.at, 0);
    this.taken += 1;
  }

  moveTo(at: number, taken: number): void {
    const runs = this.#runs;
    runs.at = at;
    this.at = at;
    this.taken = taken;
    this.#messages = runs.varint();
    this.start = runs.skip(runs.varint());
    this.end = runs.at;
    this.#publisher = undefined;
  }
}

/**
 * Iterates over the messages in one decompressed chunk of a segment file. The cursor's own fields describe
 * the current message, so that no object is allocated per message.
 */
export class PieceCursor implements EncodedRecord {
  topicId = 0;
  position = 0;
  offset = 0;
  timestampMs = 0;
  readonly bytes: Buffer;
  start = 0;
  end: number;
  /** How many more messages follow the current one in its block, a sequence of one topic's messages. */
  left = 0;
  readonly #piece: OpenPiece;
  readonly #heads: RecordReader;
  readonly #runs: RunCursor | null = null;

  constructor(piece: OpenPiece) {
    this.#piece = piece;
    this.bytes = piece.content;
    const headsBytes = this.bytes.readUInt32LE(0);
    this.end = HEADS_AT + (headsBytes % HAS_RUNS);
    this.#heads = new RecordReader(this.bytes, HEADS_AT, this.end);
    if (headsBytes < HAS_RUNS) return;
    const runsAt = this.end + RUNS_LENGTH_BYTES;
    assertInvariant(runsAt <= this.bytes.length, "the heads run past their piece though the checksum holds");
    this.end = runsAt + this.bytes.readUInt32LE(this.end);
    this.#runs = new RunCursor(this.bytes, runsAt, this.end);
  }

  get publisher(): Publisher | null {
    return this.#runs?.publisher ?? null;
  }

  /** Where the current message's encoded publisher starts in `bytes`. It equals the end if there is none. */
  get publisherStart(): number {
    return this.#runs?.start ?? 0;
  }

  get publisherEnd(): number {
    return this.#runs?.end ?? 0;
  }

  /**
   * Skips to the messages of the topic `topicId` in a decompressed chunk, which is sorted by topic id. Call
   * it only before the first call of `next`.
   */
  seek(topicId: number): void {
    const piece = this.#piece;
    const heads = this.#heads;
    const runs = this.#runs;
    if (piece.sought !== undefined && piece.sought.topicId < topicId) {
      ({ topicId: this.topicId, headsAt: heads.at, end: this.end } = piece.sought);
      runs?.moveTo(piece.sought.runAt, piece.sought.runTaken);
    }
    while (heads.at < heads.end) {
      const headsAt = heads.at;
      const isReached = this.topicId + heads.varint() >= topicId;
      heads.at = headsAt;
      if (isReached) break;
      while (this.next() && this.left > 0);
    }
    piece.sought = {
      topicId: this.topicId,
      headsAt: heads.at,
      end: this.end,
      runAt: runs?.at ?? 0,
      runTaken: runs?.taken ?? 0,
    };
  }

  next(): boolean {
    const heads = this.#heads;
    if (this.left === 0) {
      if (heads.at === heads.end) return false;
      this.topicId += heads.varint();
      this.left = heads.varint();
      this.offset = heads.varint() - 1;
      this.position = this.#piece.position;
      this.timestampMs = this.#piece.timestampMs;
    }
    this.left -= 1;
    this.offset += 1;
    this.position += heads.varint();
    this.timestampMs += heads.varint();
    this.#runs?.next();
    this.start = this.end;
    this.end += heads.varint();
    assertInvariant(this.end <= this.bytes.length, "a record runs past its piece though the checksum holds");
    return true;
  }
}

/**
 * Encodes a message's record at `start`, and returns the end offset. The buffer must have as many free bytes
 * as `encodedBytesMaxOf` returns for the message. The publisher is not part of the record.
 */
export function encodePieceRecord(bytes: Buffer, start: number, message: StoredMessage): number {
  const { expiresAtMs, contentType, sessionNumber, properties, payload } = message;
  let flags = message.qos | (message.retain ? FLAG_RETAIN : 0);
  let at = start + 1;
  if (expiresAtMs !== 0) {
    flags |= FLAG_EXPIRY;
    at = writeVarint(bytes, at, expiresAtMs);
  }
  if (contentType !== "") {
    flags |= FLAG_CONTENT_TYPE;
    at = writeVarint(bytes, at, Buffer.byteLength(contentType));
    at += bytes.write(contentType, at, "utf8");
  }
  if (sessionNumber !== 0) {
    flags |= FLAG_SESSION;
    at = writeVarint(bytes, at, sessionNumber);
  }
  if (properties.length > 0) {
    flags |= FLAG_PROPERTIES;
    at = writeVarint(bytes, at, properties.length);
    bytes.set(properties, at);
    at += properties.length;
  }
  bytes[start] = flags;
  bytes.set(payload, at);
  return at + payload.length;
}

/**
 * Decodes a record into a message. The payload and properties are copied, because with views one queued
 * message could keep megabytes of other messages in memory.
 */
export function decodePieceRecord(record: EncodedRecord, topic: TopicRef): StoredMessage {
  return messageOf(record, topic, copyOf);
}

/**
 * Decodes a record like `decodePieceRecord`, but without copying its bytes. The caller must not keep the
 * message.
 */
export function peekPieceRecord(record: EncodedRecord, topic: TopicRef): StoredMessage {
  return messageOf(record, topic, viewOf);
}

function viewOf({ buffer, byteOffset }: Buffer, start: number, end: number): Uint8Array {
  return new Uint8Array(buffer, byteOffset + start, end - start);
}

function messageOf(record: EncodedRecord, topic: TopicRef, partOf: typeof copyOf): StoredMessage {
  const { position, offset, timestampMs, bytes, start, end } = record;
  const reader = new RecordReader(bytes, start, end);
  const flags = reader.byte();
  const expiresAtMs = (flags & FLAG_EXPIRY) === 0 ? 0 : reader.varint();
  const contentType =
    (flags & FLAG_CONTENT_TYPE) === 0 ? "" : bytes.toString("utf8", reader.skip(reader.varint()), reader.at);
  const sessionNumber = (flags & FLAG_SESSION) === 0 ? 0 : reader.varint();
  const properties =
    (flags & FLAG_PROPERTIES) === 0 ? NO_PROPERTIES : partOf(bytes, reader.skip(reader.varint()), reader.at);
  return {
    position,
    offset,
    topic,
    timestampMs,
    payload: partOf(bytes, reader.at, end),
    contentType,
    qos: qosFromRecordFlags(flags),
    retain: (flags & FLAG_RETAIN) !== 0,
    expiresAtMs,
    properties,
    sessionNumber,
    publisher: record.publisher,
  };
}

function copyOf(bytes: Buffer, start: number, end: number): Uint8Array {
  const copy = Buffer.allocUnsafe(end - start);
  bytes.copy(copy, 0, start, end);
  return copy;
}

/** Points `view` to the parts of a record, and returns it. */
export function viewPieceRecord(record: EncodedRecord, view: MessageView): MessageView {
  const { bytes, end } = record;
  const reader = new RecordReader(bytes, record.start, end);
  const flags = reader.byte();
  view.position = record.position;
  view.timestampMs = record.timestampMs;
  view.expiresAtMs = (flags & FLAG_EXPIRY) === 0 ? 0 : reader.varint();
  if ((flags & FLAG_CONTENT_TYPE) !== 0) reader.skip(reader.varint());
  if ((flags & FLAG_SESSION) !== 0) reader.varint();
  view.propertiesBytes = bytes;
  // `| 0` tells V8 that the offsets are integers, which makes the loops over the bytes faster.
  view.propertiesStart = ((flags & FLAG_PROPERTIES) === 0 ? reader.at : reader.skip(reader.varint())) | 0;
  view.propertiesEnd = reader.at | 0;
  view.payloadBytes = bytes;
  view.payloadStart = reader.at | 0;
  view.payloadEnd = end | 0;
  return view;
}

/**
 * Builds an index entry for each block of messages in a decompressed chunk of a segment. Calls `take` with
 * each entry and the timestamp of the block's oldest message.
 */
export function eachBlockInPiece(
  { offset, length }: BlockEntry,
  piece: OpenPiece,
  take: (block: BlockEntry, oldestTimestampMs: number) => void,
): void {
  const cursor = new PieceCursor(piece);
  const view = new MessageView();
  const payloadBytes = (): number => cursor.end - viewPieceRecord(cursor, view).payloadStart;
  const ratio = length / (piece.content.length - cursor.end);
  while (cursor.next()) {
    const { topicId, position: firstPosition, timestampMs, start, left } = cursor;
    let bytes = payloadBytes();
    while (cursor.left > 0 && cursor.next()) bytes += payloadBytes();
    const recordBytes = cursor.end - start;
    take(
      {
        topicId,
        offset,
        length,
        messages: left + 1,
        bytes,
        firstPosition,
        lastPosition: cursor.position,
        newestTimestampMs: cursor.timestampMs,
        compressed: { recordBytes, diskBytes: Math.round(recordBytes * ratio) },
      },
      timestampMs,
    );
  }
}

/**
 * Returns the position of the first message stored at `timeMs` or later, or Infinity if there is none. It
 * searches one chunk of a compressed file's table of timestamps and positions (a `TIME_PIECE`).
 */
export function positionSince({ position, timestampMs, content }: OpenPiece, timeMs: number): number {
  const reader = new RecordReader(content, 0, content.length);
  for (let at = position, atMs = timestampMs; reader.at < reader.end;) {
    at += reader.varint();
    atMs += reader.varint();
    if (atMs >= timeMs) return at;
  }
  return Number.POSITIVE_INFINITY;
}
