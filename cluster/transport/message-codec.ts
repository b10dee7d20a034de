/**
 * Encodes and decodes the Raft messages that nodes send to each other, without I/O. Indexes and terms are
 * 64-bit floats, which represent every safe integer exactly. The parts, in order and little-endian:
 *
 *     header    u8 format version, u8 message type, u8 flags (1: is a rejection, 2: has a snapshot)
 *     numbers   the message's fields term, logTerm, index, commit and rejectHint, each an f64
 *     strings   its fields to, from and context, each a u16 length + UTF-8
 *     snapshot  only with flag 2: u32 length + the snapshot's metadata as JSON
 *     entries   u32 count, then for each log entry: f64 term, f64 index, u8 type, u32 length + data
 */

import { ClusterError } from "../base/errors.ts";
import {
  EntryKind,
  PEER_MESSAGE_KINDS,
  type PeerMessage,
  type RaftEntry,
  type SnapshotMeta,
} from "../base/types.ts";
import { readWholeNumber } from "../base/whole-numbers.ts";
import { isChangeData } from "../log/change-data.ts";
import { parseJson, parseMeta } from "../log/snapshot-meta.ts";

/** The version of the Raft message format. Messages with any other version are rejected. */
const MESSAGE_VERSION = 1;

const FLAG_REJECT = 1;
const FLAG_SNAPSHOT = 2;
const FIXED_BYTES = 3 + 5 * 8;
const ENTRY_HEADER_BYTES = 8 + 8 + 1 + 4;

/**
 * The entry size from which data is sent without being copied. Smaller entries are cheaper to copy into one
 * buffer.
 */
const BY_REFERENCE_BYTES = 8 * 1024;

/** Encodes a Raft message into a single buffer, copying the entries' data. */
export function encodeRaftMessage(message: PeerMessage): Uint8Array {
  return encode(message, 0, Number.POSITIVE_INFINITY)[0] ?? new Uint8Array(0);
}

/**
 * Encodes a Raft message as a list of buffers to send in order. The data of large entries is referenced, not
 * copied. The first `reservedBytes` of the first buffer are left for the caller to fill.
 */
export function encodeRaftMessageParts(
  message: PeerMessage,
  reservedBytes: number,
): [Buffer, ...Uint8Array[]] {
  return encode(message, reservedBytes, BY_REFERENCE_BYTES);
}

function encode(
  message: PeerMessage,
  reservedBytes: number,
  byReferenceBytes: number,
): [Buffer, ...Uint8Array[]] {
  const texts = [message.to, message.from, message.context];
  const snapshot = message.snapshot === null ? null : Buffer.from(JSON.stringify(message.snapshot), "utf8");
  let size = reservedBytes + FIXED_BYTES + 4 + (snapshot === null ? 0 : 4 + snapshot.byteLength);
  for (const text of texts) size += 2 + Buffer.byteLength(text);
  for (const { data } of message.entries) {
    size += ENTRY_HEADER_BYTES + (data.byteLength < byReferenceBytes ? data.byteLength : 0);
  }
  const bytes = Buffer.allocUnsafe(size);
  let at = writeHead(bytes, reservedBytes, message);
  for (const text of texts) {
    const length = text === "" ? 0 : bytes.write(text, at + 2);
    at = bytes.writeUInt16LE(length, at) + length;
  }
  if (snapshot !== null) {
    at = bytes.writeUInt32LE(snapshot.byteLength, at);
    at += snapshot.copy(bytes, at);
  }
  return writeEntries(bytes, at, message.entries, byReferenceBytes);
}

/**
 * Writes the fixed-size fields of a Raft message, such as its kind, term and indexes, to `bytes` at `offset`.
 * Returns the offset after them.
 */
function writeHead(bytes: Buffer, offset: number, message: PeerMessage): number {
  bytes[offset] = MESSAGE_VERSION;
  bytes[offset + 1] = message.kind;
  bytes[offset + 2] = (message.reject ? FLAG_REJECT : 0) | (message.snapshot === null ? 0 : FLAG_SNAPSHOT);
  let at = offset + 3;
  for (const value of [message.term, message.logTerm, message.index, message.commit, message.rejectHint]) {
    at = bytes.writeDoubleLE(value, at);
  }
  return at;
}

/**
 * Finishes encoding a Raft message by writing its entries to `bytes` at `offset`. Returns the whole message
 * as a list of buffers to send in order.
 *
 * An entry's data is not copied if it has `byReferenceBytes` or more. It becomes its own item in the list,
 * between two slices of `bytes`.
 */
function writeEntries(
  bytes: Buffer,
  offset: number,
  entries: readonly RaftEntry[],
  byReferenceBytes: number,
): [Buffer, ...Uint8Array[]] {
  const parts: Uint8Array[] = [];
  let cutAt = 0;
  let at = bytes.writeUInt32LE(entries.length, offset);
  for (const entry of entries) {
    at = bytes.writeDoubleLE(entry.term, at);
    at = bytes.writeDoubleLE(entry.index, at);
    at = bytes.writeUInt8(entry.kind, at);
    at = bytes.writeUInt32LE(entry.data.byteLength, at);
    if (entry.data.byteLength < byReferenceBytes) {
      bytes.set(entry.data, at);
      at += entry.data.byteLength;
    } else {
      parts.push(bytes.subarray(cutAt, at), entry.data);
      cutAt = at;
    }
  }
  if (cutAt === 0) return [bytes];
  if (cutAt < at) parts.push(bytes.subarray(cutAt, at));
  const [, ...rest] = parts;
  return [bytes.subarray(0, parts[0]?.byteLength ?? 0), ...rest];
}

/**
 * Decodes a Raft message. The entries' data are views of `bytes`. Throws `peer_frame` if the message is
 * malformed.
 */
export function decodeRaftMessage(bytes: Uint8Array): PeerMessage {
  const reader = new Reader(bytes);
  const version = reader.u8();
  if (version !== MESSAGE_VERSION)
    throw malformed(`version ${version}, this release knows ${MESSAGE_VERSION}`);
  const kind = reader.u8();
  if (!PEER_MESSAGE_KINDS.has(kind)) throw malformed(`a message of kind ${kind}`);
  const flags = reader.u8();
  if (flags > (FLAG_REJECT | FLAG_SNAPSHOT)) throw malformed(`flags ${flags}`);
  const term = reader.integer();
  const logTerm = reader.integer();
  const index = reader.integer();
  const commit = reader.integer();
  const rejectHint = reader.integer();
  const to = reader.text(reader.u16());
  const from = reader.text(reader.u16());
  const context = reader.text(reader.u16());
  const snapshot = flags & FLAG_SNAPSHOT ? decodeSnapshot(reader.text(reader.u32())) : null;
  const entries = reader.entries();
  reader.end();
  const reject = (flags & FLAG_REJECT) !== 0;
  return { kind, to, from, term, logTerm, index, entries, commit, snapshot, reject, rejectHint, context };
}

function malformed(what: string): ClusterError {
  return new ClusterError(
    "peer_frame",
    `a peer's frame is malformed (${what}): is something else speaking to the peer port?`,
  );
}

function decodeSnapshot(text: string): SnapshotMeta {
  const meta = parseMeta(parseJson(text));
  if (meta === null) throw malformed("snapshot metadata");
  return meta;
}

/** Reads values sequentially from a buffer. Throws `peer_frame` if a value is invalid or out of bounds. */
class Reader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = Buffer.isBuffer(bytes)
      ? bytes
      : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  }

  u8(): number {
    return this.#bytes.readUInt8(this.#take(1));
  }

  u16(): number {
    return this.#bytes.readUInt16LE(this.#take(2));
  }

  u32(): number {
    return this.#bytes.readUInt32LE(this.#take(4));
  }

  integer(): number {
    const value = readWholeNumber(this.#bytes, this.#take(8));
    if (!Number.isSafeInteger(value) || value < 0) throw malformed(`number ${value}`);
    return value;
  }

  text(length: number): string {
    const from = this.#take(length);
    return this.#bytes.toString("utf8", from, from + length);
  }

  entries(): RaftEntry[] {
    const count = this.u32();
    const entries: RaftEntry[] = [];
    for (let i = 0; i < count; i += 1) {
      const term = this.integer();
      const index = this.integer();
      const kind = this.u8();
      if (kind !== EntryKind.Command && kind !== EntryKind.ConfChange) throw malformed(`entry kind ${kind}`);
      const length = this.u32();
      const from = this.#take(length);
      const data = this.#bytes.subarray(from, from + length);
      if (kind === EntryKind.ConfChange && !isChangeData(data)) throw malformed("a change of membership");
      entries.push({ term, index, kind, data });
    }
    return entries;
  }

  end(): void {
    if (this.#at !== this.#bytes.byteLength) throw malformed("bytes left over");
  }

  #take(length: number): number {
    const from = this.#at;
    if (from + length > this.#bytes.byteLength) throw malformed("it ends too early");
    this.#at = from + length;
    return from;
  }
}
