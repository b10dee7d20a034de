/**
 * A log segment is a file of fixed size: a header, then frames, then zeros or stale data from the file's
 * previous use. The file gets its final name only once its header is durable, so an invalid header always
 * means corruption, never a crash.
 */
import { dirname } from "node:path";
import { type Disk, type DiskFile, readFullySync, writeFully } from "../../common/disk.ts";
import {
  decodeHeader,
  encodeHeader,
  headerBytesFor,
  type LogSegmentHeader,
  seedOf,
} from "./segment-header.ts";

/** Returns the file name of the log segment with the given number. */
export function segmentName(number: number): string {
  return `${String(number).padStart(10, "0")}.seg`;
}

/** Returns the number in a log segment's file name, or `null` if `name` is not a segment name. */
export function segmentNumber(name: string): number | null {
  const match = /^(\d{10,15})\.seg$/.exec(name);
  const number = Number(match?.[1]);
  return match !== null && segmentName(number) === name ? number : null;
}

/** A preallocated file that can become a log segment. */
export interface SpareFile {
  readonly path: string;
  readonly capacity: number;
  readonly recycled: boolean;
}

/** An open segment file of the Raft log. */
export interface SegmentFile {
  readonly path: string;
  readonly file: DiskFile;
  readonly number: number;
  readonly capacity: number;
  readonly recycled: boolean;
  readonly headerBytes: number;
  /**
   * The starting value of each frame's CRC-32 in this file. It differs between segments, so that leftover
   * frames in a reused file fail their checksums.
   */
  readonly seed: number;
  /** The file offset at which the next frame will be written. */
  end: number;
  /**
   * The highest index of any entry written to this segment, including entries that were later replaced, or 0
   * if it has none.
   */
  indexMax: number;
}

/**
 * The durability of log writes. With "fsync", each write is on disk when it completes. Otherwise, each append
 * says when it is synced (`SyncTiming`).
 */
export type Durability = "fsync" | "acked" | "os";

/**
 * Creates a segment of the Raft log at `path` from the preallocated file `spare`. It writes the header and
 * then renames the file, and makes each step durable.
 */
export async function createSegment(
  disk: Disk,
  spare: SpareFile,
  path: string,
  header: LogSegmentHeader,
  durability: Durability,
): Promise<SegmentFile> {
  const file = await disk.open(spare.path, durability === "fsync" ? "update-durable" : "update");
  try {
    const bytes = encodeHeader(header);
    await writeFully(file, [bytes], 0);
    if (durability !== "fsync") await file.sync();
    await disk.rename(spare.path, path);
    await disk.syncDirectory(dirname(path));
    return {
      path,
      file,
      number: header.number,
      capacity: header.capacity,
      recycled: header.recycled,
      headerBytes: bytes.byteLength,
      seed: seedOf(bytes),
      end: bytes.byteLength,
      indexMax: 0,
    };
  } catch (error) {
    await file.close();
    throw error;
  }
}

/** Returns the smallest segment size that fits the header and one frame of `frameBytes`. */
export function capacityFor(
  state: Pick<LogSegmentHeader, "hardState" | "snapshot">,
  frameBytes: number,
): number {
  return headerBytesFor(state) + frameBytes;
}

/** Reads the header of an open segment file. Throws `log_corrupt` or `log_version`. */
export function readLogSegmentHeader(file: DiskFile, path: string): ReturnType<typeof decodeHeader> {
  return decodeHeader(path, (bytes) => {
    const target = Buffer.alloc(bytes);
    return target.subarray(0, readFullySync(file, target, 0));
  });
}
