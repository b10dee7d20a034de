/**
 * Reads Raft log entries that are no longer in memory from the log's files. Reads are synchronous when this
 * node replays its own log, and asynchronous when it serves a lagging follower. Every read verifies the
 * checksums, so that data corrupted since startup is never sent to a follower.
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
 *
 * The read buffers are not reused, so the entries' payloads stay valid after later reads.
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
 * Asynchronously reads Raft log entries from the log file `segment`, starting at index `lo`. `bytes` is an
 * approximate size limit: entries are stored in batches, and the last batch is always read whole. Rejects
 * with `log_corrupt` if the file is damaged.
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
 * Returns the log index just past the last entry to read from `record`, a batch of entries on disk. Reading
 * starts at `from`, and stops before `hi` or at the first outdated entry.
 *
 * For example, if the batch holds entries 10 to 19 and a new leader has replaced those from 15 on, the result
 * is at most 15.
 */
function endOfFrame(index: EntryIndex, record: RecordView, from: LogIndex, hi: LogIndex): LogIndex {
  const limit = Math.min(hi, record.firstIndex + record.count);
  const segment = index.segment(from);
  const offset = index.offset(from);
  let end = from + 1;
  while (end < limit && index.offset(end) === offset && index.segment(end) === segment) end += 1;
  return end;
}
