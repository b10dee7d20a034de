/**
 * Defines the names, headers and errors of the message store's files. There are three kinds of file:
 *
 *     000000000001.seg    a segment: a header, followed by groups of messages (block.ts)
 *     000000000001.idx    the segment's index, written once the segment is finished (sidecar.ts)
 *     000000000001.trims  which messages and segments have been removed (trims.ts)
 *
 * A segment is append-only until compaction replaces it (rewrite.ts). Only the `.trims` file with the highest
 * number is valid. Numbers are little-endian, and positions are doubles that hold safe integers.
 */
import { crc32 } from "node:zlib";
import { asError, DAMAGE_REMEDY, isDiskFull } from "../../../../common/errors.ts";
import { FatalError } from "../../../base/errors.ts";

export const SEGMENT_HEADER_BYTES = 40;
const MAGIC = 0x4753_474a; // ASCII "JGSG", which identifies a segment file.
const PLAIN_VERSION = 1;
const COMPRESSED_VERSION = 2;
/** The id of the Raft group that a segment belongs to. There is currently only one group. */
const GROUP = 0;

/** The header of a segment file: its number, and the position before its first message. */
export interface MessageSegmentHeader {
  readonly number: number;
  readonly basePosition: number;
  /** Whether the messages in this segment file are compressed. See piece.ts for the compressed format. */
  readonly isCompressed?: boolean;
}

export type StoreFileKind = "seg" | "idx" | "trims";

/** Returns the file name of a segment, an index or a trims file. */
export function storeFileName(number: number, kind: StoreFileKind): string {
  return `${String(number).padStart(12, "0")}.${kind}`;
}

/** Parses a name made by `storeFileName`. Returns `null` for any other name. */
export function parseStoreFileName(
  name: string,
): { readonly number: number; readonly kind: StoreFileKind } | null {
  const match = /^(\d{12})\.(seg|idx|trims)$/.exec(name);
  const kind = match?.[2];
  if (kind !== "seg" && kind !== "idx" && kind !== "trims") return null;
  return { number: Number(match?.[1]), kind };
}

export function storeCorrupt(path: string, what: string): FatalError {
  return new FatalError("store_corrupt", `${path}: ${what}; ${DAMAGE_REMEDY}`);
}

/** Turns a system error into `disk_full` or `disk_failed`. A `FatalError` passes unchanged. */
export function diskError(error: unknown, doing: string): FatalError {
  if (error instanceof FatalError) return error;
  const cause = asError(error);
  return isDiskFull(cause)
    ? new FatalError("disk_full", `the disk is full while ${doing}: free some space and restart`, { cause })
    : new FatalError("disk_failed", `the disk failed while ${doing}: ${cause.message}`, { cause });
}

export function encodeSegmentHeader(header: MessageSegmentHeader): Buffer {
  const bytes = Buffer.alloc(SEGMENT_HEADER_BYTES);
  bytes.writeUInt32LE(MAGIC, 0);
  bytes.writeUInt32LE(header.isCompressed ? COMPRESSED_VERSION : PLAIN_VERSION, 8);
  bytes.writeUInt32LE(GROUP, 12);
  bytes.writeDoubleLE(header.number, 16);
  bytes.writeDoubleLE(header.basePosition, 24);
  bytes.writeUInt32LE(crc32(bytes.subarray(8)), 4);
  return bytes;
}

/**
 * Decodes and verifies a segment's header. Throws `FatalError` `store_corrupt`, or `store_version` if a newer
 * release wrote the file.
 */
export function decodeSegmentHeader(bytes: Buffer, path: string, number: number): MessageSegmentHeader {
  if (bytes.length < SEGMENT_HEADER_BYTES || bytes.readUInt32LE(0) !== MAGIC) {
    throw storeCorrupt(path, "this is not a message segment");
  }
  // Verify the checksum before the version, so that a flipped bit is not mistaken for a newer format. Newer
  // formats keep the checksum in the same place.
  const whole = crc32(bytes.subarray(8, SEGMENT_HEADER_BYTES)) === bytes.readUInt32LE(4);
  const version = bytes.readUInt32LE(8);
  if (whole && version > COMPRESSED_VERSION) {
    throw new FatalError(
      "store_version",
      `${path}: written by a newer version of Jangada (format ${version})`,
    );
  }
  if (!whole || bytes.readUInt32LE(12) !== GROUP || bytes.readDoubleLE(16) !== number) {
    throw storeCorrupt(path, "the segment's header has a wrong checksum");
  }
  return { number, basePosition: bytes.readDoubleLE(24), isCompressed: version === COMPRESSED_VERSION };
}
