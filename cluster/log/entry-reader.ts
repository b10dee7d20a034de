/**
 * Reads Raft log entries that are no longer in memory from the log's files. Reads are synchronous when this
 * node replays its own log, and asynchronous when it serves a lagging follower. Every read verifies the
 * checksums, so that data corrupted since startup is never sent to a follower.
 *
 * Only the requested entries are read, however large the records that contain them. The read buffers are not
 * reused, so the entries' payloads stay valid after later reads.
 */
import { crc32 } from "node:zlib";
import { readFully, readFullySync } from "../../common/disk.ts";
import { assertInvariant, DAMAGE_REMEDY } from "../../common/errors.ts";
import { ClusterError } from "../base/errors.ts";
import type { LogIndex, RaftEntry } from "../base/types.ts";
import type { EntryIndex } from "./entry-index.ts";
import type { SegmentFile } from "./segment-file.ts";

/** The maximum size of one synchronous read, unless a single entry is larger. */
const READ_BYTES_MAX = 1024 * 1024;

/** An entry without its data, but with the data's file offsets and CRC-32. */
interface LocatedEntry extends Omit<RaftEntry, "data"> {
  readonly start: number;
  readonly end: number;
  readonly checksum: number;
}

/** The part of a log file that one read covers, and the consecutive entries in it. */
interface Span {
  readonly start: number;
  readonly bytes: number;
  readonly entries: readonly LocatedEntry[];
}

/**
 * Limits the total payload bytes of the entries in one read. The first entry is always allowed, whatever its
 * size.
 */
export class ByteBudget {
  #left: number;
  #empty = true;

  constructor(bytesMax: number) {
    this.#left = bytesMax;
  }

  /**
   * Deducts a log entry's size, `bytes`, from the bytes that the current read may still return. Returns
   * false, without deducting, if too few remain. The first entry is always allowed, so that even an oversized
   * entry can be read.
   */
  take(bytes: number): boolean {
    if (!this.#empty && bytes > this.#left) return false;
    this.#empty = false;
    this.#left -= bytes;
    return true;
  }
}

/**
 * Reads the Raft log entries in `range` (`hi` is exclusive) from the log files `segments`, and appends them
 * to `out`. Returns false if it stopped early at the size limit `budget`. Throws `log_corrupt`.
 */
export function readEntries(
  index: EntryIndex,
  segments: readonly SegmentFile[],
  range: { readonly lo: LogIndex; readonly hi: LogIndex },
  budget: ByteBudget,
  out: RaftEntry[],
): boolean {
  let hi = range.lo;
  while (hi < range.hi && budget.take(index.dataEnd(hi) - index.dataStart(hi))) hi += 1;
  for (let at = range.lo; at < hi;) {
    const segment = openSegment(segments, index.segment(at));
    const span = spanOf(index, at, hi, READ_BYTES_MAX);
    const buffer = Buffer.allocUnsafeSlow(span.bytes);
    const read = readFullySync(segment.file, buffer, span.start);
    for (const entry of verifiedEntries(span, buffer.subarray(0, read), segment)) out.push(entry);
    at += span.entries.length;
  }
  return hi === range.hi;
}

export function openSegment(segments: readonly SegmentFile[], number: number): SegmentFile {
  const segment = segments[number - (segments[0]?.number ?? 0)];
  assertInvariant(segment?.number === number, `segment ${number} is not open`);
  return segment;
}

/**
 * Asynchronously reads entry `lo` from the log file `segment`, and the following entries that lie within
 * `bytes` of its start. Rejects with `log_corrupt` if they are damaged.
 */
export async function loadEntries(
  index: EntryIndex,
  segment: SegmentFile,
  lo: LogIndex,
  bytes: number,
): Promise<RaftEntry[]> {
  // Locate the entries before the asynchronous read, because the index may change while it runs.
  const span = spanOf(index, lo, index.next, bytes);
  const buffer = Buffer.allocUnsafeSlow(span.bytes);
  const read = await readFully(segment.file, buffer, span.start);
  return verifiedEntries(span, buffer.subarray(0, read), segment);
}

/** Locates entry `lo`, and the following entries before `hi` that lie within `bytesMax` in the same file. */
function spanOf(index: EntryIndex, lo: LogIndex, hi: LogIndex, bytesMax: number): Span {
  const segment = index.segment(lo);
  const start = index.dataStart(lo);
  const entries: LocatedEntry[] = [];
  let bytes = 0;
  for (let at = lo; at < hi && index.segment(at) === segment; at += 1) {
    const end = index.dataEnd(at);
    if (at > lo && end - start > bytesMax) break;
    bytes = end - start;
    entries.push({
      term: index.term(at),
      index: at,
      kind: index.kind(at),
      start: index.dataStart(at),
      end,
      checksum: index.checksum(at),
    });
  }
  return { start, bytes, entries };
}

/** Returns the entries of `span` with their data, which are views of `buffer`. Throws `log_corrupt`. */
function verifiedEntries(span: Span, buffer: Buffer, { path }: SegmentFile): RaftEntry[] {
  return span.entries.map(({ term, index, kind, start, end, checksum }) => {
    const data = buffer.subarray(start - span.start, end - span.start);
    if (data.byteLength === end - start && crc32(data) === checksum) return { term, index, kind, data };
    throw new ClusterError(
      "log_corrupt",
      `${path}: a frame that was good at the start is damaged (offset ${start}); ${DAMAGE_REMEDY}`,
    );
  });
}
