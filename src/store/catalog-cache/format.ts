/**
 * The formats of the two files that save a large store from reading every index at startup:
 *
 *     counts.cache    each topic's message counts in the older segments
 *     segments.cache  what the catalog and retention know about each of those segments
 *
 * Both are derived from the segments, and are ignored unless they are intact and still match them. Snapshots and
 * backups leave them out. They are separate because the counts change with every removal, while the list of
 * segments is larger and remains useful when it is slightly out of date.
 *
 *     file  crc u32 of the rest | version | content, mostly as varints
 */
import { crc32 } from "node:zlib";
import { ByteReader } from "../../base/codec/byte-reader.ts";
import { ByteWriter } from "../../base/codec/byte-writer.ts";
import type { StoredTopicState } from "../messages/memory/topic-table.ts";
import type { SealedSegment } from "../messages/segments/segment-catalog.ts";
import { TopicBitmap } from "../messages/segments/topic-bitmap.ts";
import type { SavedUsage, UsageBasis } from "../retention/saved-usage.ts";

export const COUNTS_FILE = "counts.cache";
export const SEGMENTS_FILE = "segments.cache";
const VERSION = 1;
const CRC_BYTES = 4;

/** A topic's messages in the counted segments. `lastPosition` is 0 if the topic had newer messages elsewhere. */
export type TopicCounts = { readonly id: number } & Pick<
  StoredTopicState,
  "messages" | "bytes" | "firstPosition" | "firstTimestampMs" | "lastPosition"
>;

export interface SavedCounts {
  /** The counts cover the segments with numbers below this one. `fingerprint` identifies those segments. */
  readonly below: number;
  readonly fingerprint: number;
  /** The number of the `.trims` file whose removals the counts reflect. */
  readonly trimsNumber: number;
  /** The topics that are missing from `topics` because they were deleted, possibly after the last checkpoint. */
  readonly deleted: readonly number[];
  readonly topics: Iterable<TopicCounts>;
}

export interface SavedSegments {
  readonly basis: Iterable<UsageBasis>;
  readonly segments: Iterable<{ readonly segment: SealedSegment; readonly usage: SavedUsage | undefined }>;
}

/** Returns a checksum that changes if any of the segments is added, removed or rewritten. */
export function fingerprintOf(segments: readonly SealedSegment[]): number {
  const numbers = new Float64Array(4 * segments.length);
  for (const [at, { number, lastPosition, bytes, indexBytes }] of segments.entries())
    numbers.set([number, lastPosition, bytes, indexBytes], 4 * at);
  return crc32(Buffer.from(numbers.buffer));
}

export function encodeCounts({ below, fingerprint, trimsNumber, deleted, topics }: SavedCounts): Buffer {
  return encodeFile((out) => {
    writeNumbers(out, [below, fingerprint, trimsNumber, deleted.length]);
    writeNumbers(out, deleted);
    writeEach(out, topics, ({ id, messages, bytes, firstPosition, lastPosition, firstTimestampMs }) => {
      writeNumbers(out, [id, messages, bytes, firstPosition, lastPosition]);
      writeDouble(out, firstTimestampMs);
    });
  });
}

/** Returns `null` if the file is damaged or has another version. Its topics can be iterated only once. */
export function decodeCounts(file: Buffer): SavedCounts | null {
  const from = contentOf(file);
  if (from === null) return null;
  return {
    below: from.varint(),
    fingerprint: from.varint(),
    trimsNumber: from.varint(),
    deleted: from.list(() => from.varint()),
    topics: readEach(from, () => ({
      id: from.varint(),
      messages: from.varint(),
      bytes: from.varint(),
      firstPosition: from.varint(),
      lastPosition: from.varint(),
      firstTimestampMs: readDouble(from),
    })),
  };
}

export function encodeSegments({ basis, segments }: SavedSegments): Buffer {
  return encodeFile((out) => {
    writeEach(out, basis, ({ id, floor, firstPosition, account }) => {
      writeNumbers(out, [id, floor, firstPosition]);
      out.text(account);
    });
    writeEach(out, segments, ({ segment, usage }) => {
      writeSegment(out, segment);
      writeOptional(out, usage, (it) => writeUsage(out, it));
    });
  });
}

/** Returns `null` if the file is damaged or has another version. */
export function decodeSegments(file: Buffer): SavedSegments | null {
  const from = contentOf(file);
  if (from === null) return null;
  const readBasis = (): UsageBasis => ({
    id: from.varint(),
    floor: from.varint(),
    firstPosition: from.varint(),
    account: from.sharedText(),
  });
  return {
    basis: [...readEach(from, readBasis)],
    segments: [
      ...readEach(from, () => ({
        segment: readSegment(from),
        usage: from.flag() ? readUsage(from) : undefined,
      })),
    ],
  };
}

function writeSegment(out: ByteWriter, segment: SealedSegment): void {
  const { number, basePosition, lastPosition, bytes, indexBytes, blocks, decompressedBytes, marks } = segment;
  writeNumbers(out, [number, basePosition, lastPosition, bytes, indexBytes]);
  writeNumbers(out, [Number(segment.isCompressed), blocks, decompressedBytes]);
  writeNumbers(out, [marks.lowest, marks.highest]);
  out.blob(marks.bits);
  writeOptional(out, segment.witness, (it) => writeNumbers(out, [it.topicId, it.lastPosition]));
  writeOptional(out, segment.isWorthCompressing, (it) => out.byte(Number(it)));
  writeOptional(out, segment.largeTopics, ({ othersMax, sizes }) => {
    writeNumbers(out, [othersMax, sizes.length, ...sizes]);
  });
}

function readSegment(from: ByteReader): SealedSegment {
  return {
    kind: "sealed",
    number: from.varint(),
    basePosition: from.varint(),
    lastPosition: from.varint(),
    bytes: from.varint(),
    indexBytes: from.varint(),
    isCompressed: from.flag(),
    blocks: from.varint(),
    decompressedBytes: from.varint(),
    marks: new TopicBitmap(from.varint(), from.varint(), new Uint8Array(from.blob())),
    witness: from.flag() ? { topicId: from.varint(), lastPosition: from.varint() } : null,
    isDamaged: false,
    isWorthCompressing: from.flag() ? from.flag() : undefined,
    largeTopics: from.flag()
      ? { othersMax: from.varint(), sizes: from.list(() => from.varint()) }
      : undefined,
  };
}

function writeUsage(out: ByteWriter, usage: SavedUsage): void {
  for (const bytes of [usage.ordinary, usage.protected, usage.budgeted, usage.deleted])
    writeDouble(out, bytes);
  writeEach(out, usage.accounts, ([account, bytes]) => {
    out.text(account);
    writeDouble(out, bytes);
  });
}

function readUsage(from: ByteReader): SavedUsage {
  return {
    ordinary: readDouble(from),
    protected: readDouble(from),
    budgeted: readDouble(from),
    deleted: readDouble(from),
    accounts: [...readEach(from, () => [from.sharedText(), readDouble(from)] as const)],
  };
}

function encodeFile(write: (out: ByteWriter) => void): Buffer {
  const out = new ByteWriter(4_096);
  out.skip(CRC_BYTES);
  out.byte(VERSION);
  write(out);
  const file = out.take();
  file.writeUInt32LE(crc32(file.subarray(CRC_BYTES)), 0);
  return file;
}

function contentOf(file: Buffer): ByteReader | null {
  if (file[CRC_BYTES] !== VERSION || crc32(file.subarray(CRC_BYTES)) !== file.readUInt32LE(0)) return null;
  return new ByteReader(file.subarray(CRC_BYTES + 1), "store_corrupt");
}

function writeNumbers(out: ByteWriter, numbers: readonly number[]): void {
  for (const number of numbers) out.varint(number);
}

const DOUBLE = Buffer.alloc(8);

function writeDouble(out: ByteWriter, value: number): void {
  DOUBLE.writeDoubleLE(value);
  out.blob(DOUBLE);
}

function readDouble(from: ByteReader): number {
  return from.blob().readDoubleLE(0);
}

function writeOptional<T>(out: ByteWriter, value: T | null | undefined, write: (value: T) => void): void {
  out.byte(value === null || value === undefined ? 0 : 1);
  if (value !== null && value !== undefined) write(value);
}

/** Writes a list whose length is not known in advance: a 1 before each item, and a 0 at the end. */
function writeEach<T>(out: ByteWriter, items: Iterable<T>, write: (item: T) => void): void {
  for (const item of items) writeOptional(out, item, write);
  out.byte(0);
}

function* readEach<T>(from: ByteReader, read: () => T): Generator<T> {
  while (from.flag()) yield read();
}
