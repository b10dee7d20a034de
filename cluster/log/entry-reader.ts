/**
 * Reads old log entries from the segment files: synchronously for this node's replay, and asynchronously for
 * a lagging member. Whole frames are read and both checksums verified, so that corruption that occurred after
 * startup is detected instead of being sent to a follower.
 */
import { assertInvariant, DAMAGE_REMEDY } from "../../common/errors.js";
import { ClusterError } from "../base/errors.js";
import type { LogIndex, RaftEntry } from "../base/types.js";
import type { EntryIndex } from "./entry-index.js";
import { FrameReader } from "./frame-reader.js";
import { type RecordView, readRecord } from "./record.js";
import type { SegmentFile } from "./segment-file.js";

const WINDOW_BYTES_MIN = 64 * 1024;
const WINDOW_BYTES_MAX = 1024 * 1024;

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
   * Counts a log entry of size `bytes` against the size limit of one read. Returns false, and counts nothing,
   * if it would exceed the limit. The first entry always fits.
   */
  take(bytes: number): boolean {
    if (!this.#empty && bytes > this.#left) return false;
    this.#empty = false;
    this.#left -= bytes;
    return true;
  }
}

/**
 * Reads the Raft log entries in [`lo`, `hi`) from disk and appends them to `out`. Returns false if it stopped
 * early at the size limit `budget`. The payloads stay valid, because their buffers are not reused. Throws
 * `log_corrupt`.
 */
export function readEntries(
  index: EntryIndex,
  segments: readonly SegmentFile[],
  range: { readonly lo: LogIndex; readonly hi: LogIndex },
  windowBytes: number,
  budget: ByteBudget,
  out: RaftEntry[],
): boolean {
  let reader: FrameReader | null = null;
  let segment: SegmentFile | undefined;
  for (let at = range.lo; at < range.hi; ) {
    const number = index.segment(at);
    if (segment?.number !== number || reader === null) {
      segment = openSegment(segments, number);
      reader = newReader(segment, windowBytes);
    }
    const offset = index.offset(at);
    const record = recordAt(reader, segment, offset);
    const end = endOfFrame(index, record, at, range.hi);
    for (const entry of record.entries(at - record.firstIndex, end - record.firstIndex)) {
      if (!budget.take(entry.data.byteLength)) return false;
      out.push(entry);
    }
    at = end;
  }
  return true;
}

export function openSegment(segments: readonly SegmentFile[], number: number): SegmentFile {
  const segment = segments[number - (segments[0]?.number ?? 0)];
  assertInvariant(segment?.number === number, `segment ${number} is not open`);
  return segment;
}

/**
 * Asynchronously reads about `bytes` of Raft log entries from the file `segment`, starting at index `lo`. It
 * may read more, because it never splits an on-disk record. Rejects with `log_corrupt`.
 */
export async function loadEntries(
  index: EntryIndex,
  segment: SegmentFile,
  lo: LogIndex,
  bytes: number,
): Promise<RaftEntry[]> {
  const start = index.offset(lo);
  let { end } = segment;
  // Look up the file offsets of all wanted entries before the asynchronous read, because the log's in-memory
  // index may change while it runs.
  const frames: { readonly offset: number; readonly lo: LogIndex; hi: LogIndex }[] = [];
  for (let at = lo; at < index.next && index.segment(at) === segment.number; at += 1) {
    const offset = index.offset(at);
    if (offset - start > bytes) {
      end = offset;
      break;
    }
    const last = frames.at(-1);
    if (last?.offset === offset) last.hi += 1;
    else frames.push({ offset, lo: at, hi: at + 1 });
  }
  const reader = new FrameReader(segment.file, segment.seed, { end, windowBytes: 0, reuse: false });
  await reader.load(start);
  return frames.flatMap((frame) => {
    const record = recordAt(reader, segment, frame.offset);
    return record.entries(frame.lo - record.firstIndex, frame.hi - record.firstIndex);
  });
}

function newReader(segment: SegmentFile, windowBytes: number): FrameReader {
  return new FrameReader(segment.file, segment.seed, {
    end: segment.end,
    windowBytes: Math.min(WINDOW_BYTES_MAX, Math.max(WINDOW_BYTES_MIN, windowBytes)),
    reuse: false,
  });
}

function recordAt(reader: FrameReader, segment: SegmentFile, offset: number): RecordView {
  const frame = reader.frame(offset);
  const record = frame === null ? null : readRecord(frame.body);
  if (record !== null) return record;
  throw new ClusterError(
    "log_corrupt",
    `${segment.path}: a frame that was good at the start is damaged (offset ${offset}); ${DAMAGE_REMEDY}`,
  );
}

/**
 * Returns the first log index after `from` that is not stored in the same on-disk `record`, or `hi` if that
 * is lower. The record's own entry count is not enough, because Raft may since have overwritten its last
 * entries.
 */
function endOfFrame(index: EntryIndex, record: RecordView, from: LogIndex, hi: LogIndex): LogIndex {
  const limit = Math.min(hi, record.firstIndex + record.count);
  const segment = index.segment(from);
  const offset = index.offset(from);
  let end = from + 1;
  while (end < limit && index.offset(end) === offset && index.segment(end) === segment) end += 1;
  return end;
}
