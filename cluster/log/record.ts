/**
 * Encodes and decodes the records of the on-disk Raft log, without I/O. A record stores one append: new
 * entries, and optionally the Raft hard state and a snapshot's metadata.
 *
 * The flags say which optional parts are present. Flag 1 is for the hard state. Flag 2 is for a snapshot that
 * was installed, and flag 4 for one up to which the log was compacted. The parts, in order and little-endian:
 *
 *     header         u8 flags, 3 zero bytes, u32 entry count, f64 index of the first entry (0 if none)
 *     hard state     f64 term, f64 commit index, u8 length + id of the node voted for
 *     snapshot       f64 index, f64 term, u32 length + cluster membership as JSON
 *     entry headers  for each entry: f64 term, u8 entry type, u32 length of its data
 *     entry data     the data of all entries, then zeros to pad the record to a multiple of 8 bytes
 */
import { assertInvariant } from "../../common/errors.ts";
import {
  EntryKind,
  type HardState,
  type LogIndex,
  type RaftEntry,
  type SnapshotMeta,
} from "../base/types.ts";
import { readWholeNumber } from "../base/whole-numbers.ts";
import { isCount, parseJson, parseMeta, plainMeta } from "./snapshot-meta.ts";

/** The contents of one log frame, which are written atomically. */
export interface LogRecord {
  readonly entries: readonly RaftEntry[];
  readonly hardState?: HardState;
  /**
   * The new start of the Raft log, which now begins after entry `marker.index`. Only the record of a
   * compaction or of a snapshot installation has this field.
   */
  readonly marker?: SnapshotMeta;
  /**
   * Whether `marker` records an installed snapshot, which discards all existing entries. Otherwise it records
   * a compaction, which keeps the entries after the marker.
   */
  readonly installs?: boolean;
}

const FLAG_HARD_STATE = 1;
const FLAG_INSTALL = 2;
const FLAG_COMPACT = 4;
const FLAGS_KNOWN = FLAG_HARD_STATE | FLAG_INSTALL | FLAG_COMPACT;

const FIXED_BYTES = 16;
const HARD_STATE_BYTES = 17;
const MARKER_BYTES = 20;
const ENTRY_BYTES = 13;
const VOTE_BYTES_MAX = 255;

/** Log frames and their bodies are padded to a multiple of this many bytes. */
export const ALIGNMENT = 8;

/** Rounds `bytes` up to a multiple of `step`, which need not be a power of two. */
export function roundUp(bytes: number, step: number): number {
  return Math.ceil(bytes / step) * step;
}

/**
 * A record that is about to be written to the Raft log, with the sizes that it will have on disk. If the
 * record holds snapshot metadata, `conf` is that snapshot's cluster membership, already encoded as JSON.
 */
export interface MeasuredRecord {
  readonly record: LogRecord;
  readonly conf: Buffer | null;
  /** The encoded size of the record's metadata, which precedes the entries' data. */
  readonly headBytes: number;
  /** The encoded size of the whole record, including padding. */
  readonly bodyBytes: number;
}

/** Computes a record's encoded size, so that a segment with enough free space can be chosen. */
export function measureRecord(record: LogRecord): MeasuredRecord {
  const { entries, hardState, marker } = record;
  let conf: Buffer | null = null;
  let headBytes = FIXED_BYTES + entries.length * ENTRY_BYTES;
  if (hardState !== undefined) {
    assertInvariant(hardState.vote.length <= VOTE_BYTES_MAX, "a vote is at most 255 characters");
    headBytes += HARD_STATE_BYTES + hardState.vote.length;
  }
  if (marker !== undefined) {
    conf = Buffer.from(JSON.stringify(plainMeta(marker).confState));
    headBytes += MARKER_BYTES + conf.byteLength;
  }
  let dataBytes = 0;
  for (const entry of entries) dataBytes += entry.data.byteLength;
  return { record, conf, headBytes, bodyBytes: roundUp(headBytes + dataBytes, ALIGNMENT) };
}

/**
 * Writes a record's metadata (everything before the entries' data) to `target` at offset `start`. Returns the
 * offset after it.
 */
export function writeRecordHead(measured: MeasuredRecord, target: Buffer, start: number): number {
  const { record, conf } = measured;
  const { entries, hardState, marker } = record;
  let flags = 0;
  if (hardState !== undefined) flags |= FLAG_HARD_STATE;
  if (marker !== undefined) flags |= record.installs === true ? FLAG_INSTALL : FLAG_COMPACT;
  let at = target.writeUInt32LE(flags, start);
  at = target.writeUInt32LE(entries.length, at);
  at = target.writeDoubleLE(entries[0]?.index ?? 0, at);
  if (hardState !== undefined) {
    at = target.writeDoubleLE(hardState.term, at);
    at = target.writeDoubleLE(hardState.commit, at);
    at = target.writeUInt8(hardState.vote.length, at);
    at += target.write(hardState.vote, at, "latin1");
  }
  if (marker !== undefined && conf !== null) {
    at = target.writeDoubleLE(marker.index, at);
    at = target.writeDoubleLE(marker.term, at);
    at = target.writeUInt32LE(conf.byteLength, at);
    at += conf.copy(target, at);
  }
  for (const entry of entries) {
    at = target.writeDoubleLE(entry.term, at);
    at = target.writeUInt8(entry.kind, at);
    at = target.writeUInt32LE(entry.data.byteLength, at);
  }
  return at;
}

/**
 * A log record read from disk. The hard state and snapshot marker are decoded up front, and the entries on
 * demand.
 */
export class RecordView {
  readonly firstIndex: LogIndex;
  readonly count: number;
  readonly hardState: HardState | null;
  readonly marker: SnapshotMeta | null;
  readonly installs: boolean;
  readonly #body: Buffer;
  readonly #heads: number;

  constructor(
    body: Buffer,
    heads: number,
    fields: Pick<RecordView, "firstIndex" | "count" | "hardState" | "marker" | "installs">,
  ) {
    this.#body = body;
    this.#heads = heads;
    this.firstIndex = fields.firstIndex;
    this.count = fields.count;
    this.hardState = fields.hardState;
    this.marker = fields.marker;
    this.installs = fields.installs;
  }

  /** The encoded size of the record's metadata, which precedes the entries' data. */
  get headBytes(): number {
    return this.#heads + this.count * ENTRY_BYTES;
  }

  /**
   * Returns the record's entries in [`from`, `to`), counting from 0. Their data are views of the record's
   * buffer, not copies.
   */
  entries(from: number, to: number): RaftEntry[] {
    const entries: RaftEntry[] = [];
    let at = this.headBytes;
    for (let nth = 0; nth < to; nth += 1) {
      const head = this.#heads + nth * ENTRY_BYTES;
      const bytes = this.#body.readUInt32LE(head + 9);
      if (nth >= from) {
        entries.push({
          term: readWholeNumber(this.#body, head),
          index: this.firstIndex + nth,
          kind: this.#body[head + 8] === EntryKind.ConfChange ? EntryKind.ConfChange : EntryKind.Command,
          data: this.#body.subarray(at, at + bytes),
        });
      }
      at += bytes;
    }
    return entries;
  }
}

/**
 * A decoded value and the offset just after it. The decoding functions return `null` instead if the input is
 * truncated or malformed.
 */
interface Decoded<T> {
  readonly value: T;
  readonly at: number;
}

function readHardState(body: Buffer, at: number): Decoded<HardState> | null {
  if (at + HARD_STATE_BYTES > body.byteLength) return null;
  const voteBytes = body.readUInt8(at + 16);
  const end = at + HARD_STATE_BYTES + voteBytes;
  if (end > body.byteLength) return null;
  const term = readWholeNumber(body, at);
  const commit = readWholeNumber(body, at + 8);
  if (!isCount(term) || !isCount(commit)) return null;
  const vote = body.toString("latin1", at + HARD_STATE_BYTES, end);
  return { value: { term, vote, commit }, at: end };
}

function readMarker(body: Buffer, at: number): Decoded<SnapshotMeta> | null {
  if (at + MARKER_BYTES > body.byteLength) return null;
  const end = at + MARKER_BYTES + body.readUInt32LE(at + 16);
  if (end > body.byteLength) return null;
  const value = parseMeta({
    index: readWholeNumber(body, at),
    term: readWholeNumber(body, at + 8),
    confState: parseJson(body.toString("utf8", at + MARKER_BYTES, end)),
  });
  return value === null ? null : { value, at: end };
}

/**
 * Returns whether the entries in `body`, one stored append of the Raft log, are well formed. There must be
 * `count` valid entry headers, starting at the byte offset `heads`. The data lengths in those headers must
 * add up to the rest of `body`, apart from padding.
 */
function entriesFit(body: Buffer, heads: number, count: number): boolean {
  let end = heads + count * ENTRY_BYTES;
  if (end > body.byteLength) return false;
  for (let nth = 0; nth < count; nth += 1) {
    const head = heads + nth * ENTRY_BYTES;
    if (!isCount(readWholeNumber(body, head)) || (body[head + 8] ?? 0) > EntryKind.ConfChange) return false;
    end += body.readUInt32LE(head + 9);
  }
  return roundUp(end, ALIGNMENT) === body.byteLength;
}

/** Parses a frame body whose checksum has been verified. Returns `null` if it is not a valid record. */
export function readRecord(body: Buffer): RecordView | null {
  if (body.byteLength < FIXED_BYTES) return null;
  const flags = body.readUInt32LE(0);
  if ((flags & ~FLAGS_KNOWN) !== 0) return null;
  const count = body.readUInt32LE(4);
  const firstIndex = readWholeNumber(body, 8);
  if (!isCount(firstIndex) || !isCount(firstIndex + count)) return null;
  let at = FIXED_BYTES;
  const hardState = (flags & FLAG_HARD_STATE) === 0 ? null : readHardState(body, at);
  if (hardState !== null) at = hardState.at;
  else if ((flags & FLAG_HARD_STATE) !== 0) return null;
  const hasMarker = (flags & (FLAG_INSTALL | FLAG_COMPACT)) !== 0;
  const marker = hasMarker ? readMarker(body, at) : null;
  if (marker !== null) at = marker.at;
  else if (hasMarker) return null;
  if (!entriesFit(body, at, count)) return null;
  return new RecordView(body, at, {
    firstIndex,
    count,
    hardState: hardState?.value ?? null,
    marker: marker?.value ?? null,
    installs: (flags & FLAG_INSTALL) !== 0,
  });
}
