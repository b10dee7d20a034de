/**
 * Encodes and decodes the header of a segment, one file of the Raft log. It does no I/O.
 *
 * The header repeats the Raft hard state and snapshot metadata that were current when the file was created.
 * Deleting the older files therefore does not lose them. The fields are little-endian, and the first 20 bytes
 * have the same layout in every format version:
 *
 *     8 bytes  magic
 *     u32      format version
 *     u32      header length
 *     u32      CRC-32 of all other header bytes
 *     u32      flags (1 if the file was used for another segment before)
 *     u32      Raft group id
 *     u32      zero
 *     f64      segment number
 *     8 bytes  random salt for the checksums of the appends in this file
 *     f64      file size
 *     f64      sequence number of the first append in this file
 *     f64      index of the last log entry when the file was created
 *     u32      length of the JSON that follows: {"hardState", "snapshot"}
 */
import { crc32 } from "node:zlib";
import { DAMAGE_REMEDY } from "../../common/errors.ts";
import { ClusterError } from "../base/errors.ts";
import type { GroupId, HardState, LogIndex, SnapshotMeta } from "../base/types.ts";
import { readWholeNumber } from "../base/whole-numbers.ts";
import { ALIGNMENT, roundUp } from "./record.ts";
import { isCount, objectFields, parseHardState, parseJson, parseMeta, plainMeta } from "./snapshot-meta.ts";

const MAGIC = Buffer.from("JNGLOG\r\n", "latin1");

/** The log format version that this release writes, and the newest that it can read. */
const LOG_VERSION = 1;

/** Headers are padded to whole disk sectors. */
const HEADER_STEP = 512;
const HEADER_BYTES_MAX = 1024 * 1024;
const PREFIX_BYTES = 20;
const FIXED_BYTES = 76;
const FLAG_RECYCLED = 1;
/**
 * The bytes from `SEED_FROM` up to `SEED_TO` in a Raft log file's header hold the file's number and a random
 * salt. They determine the initial CRC value (the seed) with which each append in that file is checksummed.
 */
const SEED_FROM = 32;
const SEED_TO = 48;

export interface LogSegmentHeader {
  readonly group: GroupId;
  /** The segment number. A log's segments are numbered consecutively from 1. */
  readonly number: number;
  /**
   * Two random 32-bit numbers that are mixed into the checksum of every append in this Raft log file. A
   * reused file gets new numbers, so its leftover data fails the checksums and is not mistaken for current
   * entries.
   */
  readonly salt: readonly [number, number];
  /** The size of the segment file in bytes, including the header. */
  readonly capacity: number;
  /**
   * Whether the file was previously used for another segment, so that the bytes after the last frame are
   * stale data instead of zeros.
   */
  readonly recycled: boolean;
  /**
   * The serial number that the first append in this Raft log file has, or will have. Appends are numbered
   * consecutively across all of the log's files.
   */
  readonly firstSequence: number;
  /** The log's last index when the segment was created. */
  readonly lastIndex: LogIndex;
  readonly hardState: HardState;
  readonly snapshot: SnapshotMeta | null;
}

/** A decoded segment header, with its encoded size and the seed of the segment's checksums. */
export interface ReadHeader extends LogSegmentHeader {
  readonly headerBytes: number;
  readonly seed: number;
}

function stateOf(header: Pick<LogSegmentHeader, "hardState" | "snapshot">): Buffer {
  const { hardState, snapshot } = header;
  return Buffer.from(
    JSON.stringify({
      hardState: { term: hardState.term, vote: hardState.vote, commit: hardState.commit },
      snapshot: snapshot === null ? null : plainMeta(snapshot),
    }),
  );
}

/** Returns the encoded size, including padding, of a segment header that holds `state`. */
export function headerBytesFor(state: Pick<LogSegmentHeader, "hardState" | "snapshot">): number {
  return roundUp(FIXED_BYTES + stateOf(state).byteLength, HEADER_STEP);
}

/** Encodes a segment header, padded to whole disk sectors. */
export function encodeHeader(header: LogSegmentHeader): Buffer {
  const state = stateOf(header);
  const bytes = Buffer.alloc(headerBytesFor(header));
  MAGIC.copy(bytes, 0);
  bytes.writeUInt32LE(LOG_VERSION, 8);
  bytes.writeUInt32LE(bytes.byteLength, 12);
  bytes.writeUInt32LE(header.recycled ? FLAG_RECYCLED : 0, 20);
  bytes.writeUInt32LE(header.group, 24);
  bytes.writeDoubleLE(header.number, 32);
  bytes.writeUInt32LE(header.salt[0], 40);
  bytes.writeUInt32LE(header.salt[1], 44);
  bytes.writeDoubleLE(header.capacity, 48);
  bytes.writeDoubleLE(header.firstSequence, 56);
  bytes.writeDoubleLE(header.lastIndex, 64);
  bytes.writeUInt32LE(state.byteLength, 72);
  state.copy(bytes, FIXED_BYTES);
  bytes.writeUInt32LE(checksum(bytes), 16);
  return bytes;
}

function checksum(bytes: Buffer): number {
  return crc32(bytes.subarray(PREFIX_BYTES), crc32(bytes.subarray(0, 16)));
}

/**
 * Returns the initial CRC-32 value for the appends in a Raft log file, given the file's encoded header. It
 * changes when a file is reused, so that leftover data fails its checksums.
 */
export function seedOf(bytes: Buffer): number {
  return crc32(bytes.subarray(SEED_FROM, SEED_TO));
}

function corrupt(path: string, why: string): ClusterError {
  return new ClusterError("log_corrupt", `${path}: ${why} (offset 0). Nothing was changed; ${DAMAGE_REMEDY}`);
}

/**
 * Decodes a segment header. `read(n)` must return the first `n` bytes of the file, or fewer if the file is
 * shorter. Throws `log_corrupt`, or `log_version` if the header is intact but its format is too new.
 */
export function decodeHeader(path: string, read: (bytes: number) => Buffer): ReadHeader {
  const prefix = read(PREFIX_BYTES);
  if (prefix.byteLength < PREFIX_BYTES || !prefix.subarray(0, 8).equals(MAGIC)) {
    throw corrupt(path, "this is not a log segment");
  }
  const version = prefix.readUInt32LE(8);
  const headerBytes = prefix.readUInt32LE(12);
  // The header length must be a multiple of 8, because the frames that follow it are aligned to 8 bytes.
  if (headerBytes < FIXED_BYTES || headerBytes > HEADER_BYTES_MAX || headerBytes % ALIGNMENT !== 0) {
    throw corrupt(path, "the header is damaged");
  }
  const bytes = read(headerBytes);
  if (bytes.byteLength < headerBytes || checksum(bytes) !== bytes.readUInt32LE(16)) {
    throw corrupt(path, "the header is damaged");
  }
  if (version > LOG_VERSION) {
    throw new ClusterError(
      "log_version",
      `${path}: format ${version} is newer than this program (${LOG_VERSION}): run the version that wrote it`,
    );
  }
  const state = objectFields(
    parseJson(bytes.toString("utf8", FIXED_BYTES, FIXED_BYTES + bytes.readUInt32LE(72))),
  );
  const hardState = parseHardState(state["hardState"]);
  const snapshot = state["snapshot"] === null ? null : parseMeta(state["snapshot"]);
  if (hardState === null || (snapshot === null && state["snapshot"] !== null)) {
    throw corrupt(path, "the header's state cannot be read");
  }
  const [number, capacity, firstSequence, lastIndex] = [32, 48, 56, 64].map((at) =>
    readWholeNumber(bytes, at),
  );
  if (!isCount(number) || !isCount(capacity) || !isCount(firstSequence) || !isCount(lastIndex)) {
    throw corrupt(path, "the header has impossible numbers");
  }
  return {
    group: bytes.readUInt32LE(24),
    number,
    salt: [bytes.readUInt32LE(40), bytes.readUInt32LE(44)],
    capacity,
    recycled: (bytes.readUInt32LE(20) & FLAG_RECYCLED) !== 0,
    firstSequence,
    lastIndex,
    hardState,
    snapshot,
    headerBytes,
    seed: seedOf(bytes),
  };
}
