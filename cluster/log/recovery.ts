/**
 * Recovers the Raft log from its directory after a shutdown or a crash. The log consists of segment files,
 * which hold one checksummed frame per append. Every frame is read and verified, oldest first.
 *
 * Appends run one at a time, so a crash can leave only the last frame incomplete. An invalid frame is
 * therefore discarded as a torn write if no valid frame follows it. If one does follow, the log is corrupt.
 * It is also corrupt if the separate file that records the last completed write (`EndMark`) covers the
 * invalid frame. A corrupt log fails to open, and nothing is modified.
 *
 * If the previous run deferred syncs (log-syncer.ts), a power cut can also leave valid frames after an
 * invalid one. They are then discarded with it, unless `EndMark` covers the invalid frame.
 *
 * A segment file gets its final name only when its header is durable and the previous segment is complete.
 * Segments are deleted oldest first. A crash can therefore never cause a missing segment, a bad header or a
 * gap in the frame sequence; these always mean corruption.
 */
import { join } from "node:path";
import { type Disk, readFully, writeFully, zeroFill } from "../../common/disk.ts";
import { DAMAGE_REMEDY } from "../../common/errors.ts";
import { ClusterError, toDiskError } from "../base/errors.ts";
import type { GroupId } from "../base/types.ts";
import { END_MARK_NAME, readEndMark } from "./end-mark.ts";
import { FRAME_HEADER_BYTES } from "./frame.ts";
import { FrameReader } from "./frame-reader.ts";
import { LogState } from "./log-state.ts";
import { UNSYNCED_MARK_NAME } from "./log-syncer.ts";
import { type RecordView, readRecord } from "./record.ts";
import {
  type Durability,
  readLogSegmentHeader,
  type SegmentFile,
  segmentName,
  segmentNumber,
} from "./segment-file.ts";
import type { ReadHeader } from "./segment-header.ts";
import { isSpareName } from "./segment-pool.ts";

export interface RecoveryOptions {
  readonly disk: Disk;
  readonly dir: string;
  readonly group: GroupId;
  readonly durability: Durability;
}

export interface LogRecovery {
  /**
   * The log's segments, oldest first and consecutively numbered. The last one is open for appending. The list
   * is empty for a new directory.
   */
  readonly segments: SegmentFile[];
  readonly state: LogState;
  readonly nextSequence: number;
  readonly tornBytes: number;
  /**
   * Whether the Raft log's directory already contains the small file that records the log's last completed
   * write.
   */
  readonly hasEndMark: boolean;
  /** Whether an earlier run deferred syncs and did not close the log. */
  readonly hasUnsyncedMark: boolean;
  /** The names of the preallocated spare files found in the log directory. */
  readonly spareNames: readonly string[];
}

/**
 * The size of the read buffer for recovery: large enough for efficient sequential reads, and small enough to
 * stay in the CPU cache.
 */
const WINDOW_BYTES = 1024 * 1024;

export function logCorrupt(path: string, offset: number, why: string): ClusterError {
  return new ClusterError(
    "log_corrupt",
    `${path}: ${why} (offset ${offset}). Nothing was changed; ${DAMAGE_REMEDY}`,
  );
}

/**
 * Opens and verifies the log, and clears an incomplete last write. Throws `log_corrupt`, `log_version`,
 * `disk_full` or `disk_failed`.
 */
export async function recoverLog(options: RecoveryOptions): Promise<LogRecovery> {
  const { disk, dir } = options;
  const scan = new Scan(options);
  try {
    await disk.makeDirectory(dir);
    const names = await disk.list(dir);
    const hasEndMark = await scanAll(scan, options, names);
    const tornBytes = await repairTail(options, scan.segments, scan.tail);
    return {
      segments: scan.segments,
      state: scan.state,
      nextSequence: scan.nextSequence,
      tornBytes,
      hasEndMark,
      hasUnsyncedMark: scan.hasUnsyncedMark,
      spareNames: names.filter(isSpareName),
    };
  } catch (error) {
    for (const segment of scan.segments) await segment.file.close().catch(() => undefined);
    throw toDiskError(error, `opening the log in ${dir}`);
  }
}

/** Verifies the log in the same way as `recoverLog`, but modifies nothing. */
export async function checkLog(options: RecoveryOptions): Promise<void> {
  const scan = new Scan(options);
  try {
    await scanAll(scan, options, await options.disk.list(options.dir));
  } finally {
    for (const segment of scan.segments) await segment.file.close();
  }
}

/**
 * Reads and verifies all segment files of the Raft log. Returns whether the directory also has the small file
 * that records the log's last completed write.
 */
async function scanAll(
  scan: Scan,
  { disk, dir }: RecoveryOptions,
  names: readonly string[],
): Promise<boolean> {
  const numbers = segmentNumbers(dir, names);
  const hasEndMark = names.includes(END_MARK_NAME);
  if (hasEndMark) scan.proven = await readEndMark(disk, dir);
  scan.hasUnsyncedMark = names.includes(UNSYNCED_MARK_NAME);
  for (const number of numbers) await scan.readSegment(number, number === numbers.at(-1));
  scan.finish();
  scan.checkEnd();
  return hasEndMark;
}

/**
 * Returns the numbers of the segment files in `names`, in ascending order. Throws `log_corrupt` if a segment
 * is missing or has an invalid name.
 */
function segmentNumbers(directory: string, names: readonly string[]): number[] {
  const numbers: number[] = [];
  for (const name of names) {
    const number = segmentNumber(name);
    if (number !== null) numbers.push(number);
    else if (name.endsWith(".seg")) {
      throw logCorrupt(join(directory, name), 0, "this is not the name of a segment");
    }
  }
  numbers.sort((a, b) => a - b);
  const first = numbers[0] ?? 0;
  const hole = numbers.findIndex((number, nth) => number !== first + nth);
  if (hole >= 0) throw logCorrupt(join(directory, segmentName(first + hole)), 0, "the segment is missing");
  return numbers;
}

class Scan {
  readonly segments: SegmentFile[] = [];
  state = new LogState();
  nextSequence = 1;
  tail: Tail = { unsyncedOffset: 0, tornBytes: 0 };
  /** The sequence number of the last frame that is known to have been completely on disk. */
  proven = 0;
  hasUnsyncedMark = false;
  readonly #options: RecoveryOptions;

  constructor(options: RecoveryOptions) {
    this.#options = options;
  }

  /**
   * Reads and verifies the next segment. `last` is true for the newest segment, which is opened for
   * appending.
   */
  async readSegment(number: number, last: boolean): Promise<void> {
    const { disk, dir, durability } = this.#options;
    const path = join(dir, segmentName(number));
    const file = await disk.open(path, !last ? "read" : durability === "fsync" ? "update-durable" : "update");
    const previous = this.segments.at(-1);
    const segment: SegmentFile = {
      path,
      file,
      number,
      capacity: 0,
      recycled: false,
      headerBytes: 0,
      seed: 0,
      end: 0,
      indexMax: 0,
    };
    this.segments.push(segment);
    const header = readLogSegmentHeader(file, path);
    this.#checkHeader(path, number, header, await file.size());
    this.#checkChain(path, header, previous);
    const { capacity, recycled, headerBytes, seed } = header;
    const known = { ...segment, capacity, recycled, headerBytes, seed, end: headerBytes };
    this.segments[this.segments.length - 1] = known;
    const reader = new FrameReader(file, seed, { end: capacity, windowBytes: WINDOW_BYTES });
    const unsyncedOffset = this.#readFrames(known, reader);
    if (!last) return;
    const later = reader.findLaterFrame(known.end, this.nextSequence);
    if (later >= 0 && !this.hasUnsyncedMark) {
      throw logCorrupt(path, known.end, `a frame is damaged, and there is a later one at ${later}`);
    }
    // Erase the later frames too. Otherwise, a new frame that ends where one of them begins would revive it.
    const laterBytes = later < 0 ? 0 : reader.endOfLaterHeaders(later, this.nextSequence) - known.end;
    const tornBytes = Math.max(laterBytes, tornBytesOf(known, reader, this.nextSequence));
    this.tail = { unsyncedOffset, tornBytes };
  }

  /**
   * Validates the state after all segments are read. Throws `log_corrupt` if entries are missing at the start
   * of the log, or committed entries at its end.
   */
  finish(): void {
    const { state } = this;
    const path = this.segments.at(-1)?.path ?? this.#options.dir;
    if (state.index.first > state.base + 1) {
      throw logCorrupt(
        this.segments[0]?.path ?? path,
        0,
        `entries ${state.base + 1} to ${state.index.first - 1} are missing`,
      );
    }
    if (state.hardState.commit > state.lastIndex) {
      const why = `entry ${state.hardState.commit} was committed and the log ends at ${state.lastIndex}`;
      throw logCorrupt(path, this.segments.at(-1)?.end ?? 0, why);
    }
  }

  /**
   * Throws `log_corrupt` if the Raft log that was read at startup has lost its end. Appends are numbered
   * consecutively, and all up to number `proven` are known to have been completely written, so they must be
   * present.
   */
  checkEnd(): void {
    const { proven } = this;
    if (proven < this.nextSequence) return;
    const newest = this.segments.at(-1);
    throw logCorrupt(
      newest?.path ?? this.#options.dir,
      newest?.end ?? 0,
      `frame ${this.nextSequence} is damaged or missing, and the log was complete up to frame ${proven}`,
    );
  }

  #checkHeader(path: string, number: number, header: ReadHeader, size: number): void {
    if (header.number !== number)
      throw logCorrupt(path, 0, `the file is segment ${header.number} under another name`);
    if (header.group !== this.#options.group)
      throw logCorrupt(path, 0, `the file belongs to group ${header.group}`);
    if (size < header.capacity) {
      throw logCorrupt(path, size, `the file was cut short, it had ${header.capacity} bytes`);
    }
  }

  /**
   * Throws `log_corrupt` unless a segment starts where the previous one ends. For the oldest segment,
   * initializes the log state from its header instead.
   */
  #checkChain(path: string, header: ReadHeader, previous: SegmentFile | undefined): void {
    if (previous === undefined) {
      this.state = new LogState(header.hardState, header.snapshot, header.lastIndex);
      this.nextSequence = header.firstSequence;
      return;
    }
    if (header.firstSequence !== this.nextSequence) {
      const why = `frame ${this.nextSequence} is damaged or missing, the next segment continues at ${header.firstSequence}`;
      throw logCorrupt(previous.path, previous.end, why);
    }
    if (header.lastIndex !== this.state.lastIndex) {
      throw logCorrupt(
        path,
        0,
        `the segment continues after entry ${header.lastIndex}, the log is at ${this.state.lastIndex}`,
      );
    }
  }

  /**
   * Rebuilds the Raft log's in-memory state from the appends stored in one file, `segment`. Stops at the
   * first invalid append, and leaves its offset in `segment.end`. Returns the offset of the first valid one
   * that may not be on disk.
   */
  #readFrames(segment: SegmentFile, reader: FrameReader): number {
    let unsyncedOffset = segment.end;
    for (;;) {
      const frame = reader.frame(segment.end);
      if (frame === null || frame.sequence !== this.nextSequence) return unsyncedOffset;
      const record = readRecord(frame.body);
      if (record === null) throw logCorrupt(segment.path, segment.end, "a frame cannot be read");
      this.#take(record, segment);
      if (!this.hasUnsyncedMark || frame.sequence <= this.proven) unsyncedOffset = segment.end;
      segment.end += frame.bytes;
      this.nextSequence += 1;
    }
  }

  #take(record: RecordView, segment: SegmentFile): void {
    const { state } = this;
    const { marker, firstIndex, count } = record;
    if (record.hardState !== null) state.hardState = record.hardState;
    if (marker !== null && record.installs) state.install(marker);
    else if (marker !== null) {
      if (marker.index > state.lastIndex)
        throw logCorrupt(segment.path, segment.end, "a marker lies beyond the log");
      state.compact(marker);
    }
    if (count === 0) return;
    if (firstIndex <= state.base || firstIndex > state.lastIndex + 1) {
      const why = `entry ${firstIndex} cannot follow ${state.lastIndex} (base ${state.base})`;
      throw logCorrupt(segment.path, segment.end, why);
    }
    state.cutFrom(firstIndex);
    const dataStart = segment.end + FRAME_HEADER_BYTES + record.headBytes;
    state.index.pushRecord(record.entries(0, count), segment.number, segment.end, dataStart);
    segment.indexMax = Math.max(segment.indexMax, state.lastIndex);
  }
}

/**
 * How the newest Raft log file ends at startup: where its last complete append is, and how many bytes an
 * interrupted write left after that.
 */
interface Tail {
  /** The file offset from which the valid frames may be only in the page cache. */
  readonly unsyncedOffset: number;
  /** The number of bytes that an incomplete write left after the last valid frame. */
  readonly tornBytes: number;
}

/**
 * Measures what an interrupted append left after the last complete one in a Raft log file.
 *
 * In a file that started out as zeros, the leftovers end at the last non-zero byte. A reused file is full of
 * old data, so their length is read from the interrupted append's header. That header must have the next
 * serial number, `sequence`.
 */
function tornBytesOf({ end, recycled }: SegmentFile, reader: FrameReader, sequence: number): number {
  return recycled ? reader.claimedBytes(end, sequence) : reader.endOfContent(end) - end;
}

/**
 * Repairs the newest segment after a crash: zeroes the bytes of an incomplete write, and makes the recovered
 * frames durable. Returns the number of bytes zeroed.
 *
 * The last valid frames are rewritten, because they may be only in the page cache if the process died before
 * their fsync, or if the fsync failed. After a failed fsync the kernel marks the pages clean, so another
 * fsync alone would do nothing.
 */
async function repairTail(
  where: { readonly disk: Disk; readonly dir: string; readonly durability: Durability },
  segments: readonly SegmentFile[],
  tail: Tail,
): Promise<number> {
  const newest = segments.at(-1);
  if (newest === undefined) return 0;
  // Sync every segment, because the previous process may have run without fsync.
  for (const segment of segments) await segment.file.sync();
  await where.disk.syncDirectory(where.dir);
  for (let at = tail.unsyncedOffset; at < newest.end; at += WINDOW_BYTES) {
    const chunk = Buffer.allocUnsafeSlow(Math.min(WINDOW_BYTES, newest.end - at));
    await readFully(newest.file, chunk, at);
    await writeFully(newest.file, [chunk], at);
  }
  await zeroFill(newest.file, newest.end, newest.end + tail.tornBytes);
  if (where.durability !== "fsync") await newest.file.sync();
  return tail.tornBytes;
}
