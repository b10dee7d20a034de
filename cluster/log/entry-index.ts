/**
 * An in-memory index of the term, file location and checksum of every uncompacted log entry. With it, an
 * entry can be read and verified without the rest of its record, which may be many megabytes long.
 *
 * It uses chunks of typed arrays, so an entry costs 28 bytes and no object. It covers the contiguous range
 * from `first` to `next - 1`. Entries are added at the end, and can be removed from either end.
 */
import { crc32 } from "node:zlib";
import { assertInvariant, invariantError } from "../../common/errors.ts";
import { EntryKind, isCommand, type LogIndex, type RaftEntry, type Term } from "../base/types.ts";
import { unboxed } from "../base/whole-numbers.ts";

const CHUNK_ENTRIES = 4096;

interface Chunk {
  readonly terms: Float64Array;
  readonly segments: Uint32Array;
  readonly offsets: Uint32Array;
  readonly dataStarts: Uint32Array;
  readonly dataEnds: Uint32Array;
  readonly checksums: Uint32Array;
}

function newChunk(): Chunk {
  return {
    terms: new Float64Array(CHUNK_ENTRIES),
    segments: new Uint32Array(CHUNK_ENTRIES),
    offsets: new Uint32Array(CHUNK_ENTRIES),
    dataStarts: new Uint32Array(CHUNK_ENTRIES),
    dataEnds: new Uint32Array(CHUNK_ENTRIES),
    checksums: new Uint32Array(CHUNK_ENTRIES),
  };
}

export class EntryIndex {
  #chunks: Chunk[] = [];
  /**
   * The log index that the first slot of `#chunks[0]` stands for. Entries are tracked in fixed-size arrays
   * (chunks), and an entry's slot is its log index minus this value. Compaction frees only whole chunks, so
   * the first slots may belong to entries that are already removed.
   */
  #origin: LogIndex;
  #first: LogIndex;
  #next: LogIndex;
  /** The indexes of the entries that are membership changes, in ascending order. */
  readonly #changes = new Set<LogIndex>();

  constructor(first: LogIndex) {
    this.#origin = first;
    this.#first = first;
    this.#next = first;
  }

  /**
   * The Raft log index of the oldest entry whose disk location this object tracks. It equals `next` if there
   * are no entries.
   */
  get first(): LogIndex {
    return this.#first;
  }

  /** The log index that the next added entry will have. */
  get next(): LogIndex {
    return this.#next;
  }

  /** Removes all entries. The next entry added will have log index `first`. */
  reset(first: LogIndex): void {
    this.#chunks = [];
    this.#changes.clear();
    this.#origin = first;
    this.#first = first;
    this.#next = first;
  }

  /**
   * Adds the entries of one record. `segment` is the number of its log file. The record starts at `offset` in
   * that file, and the data of its first entry at `dataStart`.
   */
  pushRecord(entries: readonly RaftEntry[], segment: number, offset: number, dataStart: number): void {
    let at = dataStart;
    for (const entry of entries) {
      this.#push(entry, segment, offset, at);
      at += entry.data.byteLength;
    }
  }

  #push(entry: RaftEntry, segment: number, offset: number, dataStart: number): void {
    const slot = this.#next - this.#origin;
    const at = Math.floor(slot / CHUNK_ENTRIES);
    let chunk = this.#chunks[at];
    if (chunk === undefined) {
      chunk = newChunk();
      this.#chunks[at] = chunk;
    }
    const nth = slot % CHUNK_ENTRIES;
    chunk.terms[nth] = entry.term;
    chunk.segments[nth] = segment;
    chunk.offsets[nth] = offset;
    chunk.dataStarts[nth] = dataStart;
    chunk.dataEnds[nth] = dataStart + entry.data.byteLength;
    chunk.checksums[nth] = crc32(entry.data);
    if (!isCommand(entry)) this.#changes.add(this.#next);
    this.#next += 1;
  }

  /** Removes the entry at index `from` and all later entries. */
  cutFrom(from: LogIndex): void {
    assertInvariant(from >= this.#first && from <= this.#next, "the index is cut outside of what it holds");
    if (from === this.#next) return;
    for (const index of this.membershipChanges(from, this.#next)) this.#changes.delete(index);
    this.#next = from;
    this.#chunks.length = Math.ceil((from - this.#origin) / CHUNK_ENTRIES);
  }

  /** Removes all entries up to and including index `through`. */
  dropThrough(through: LogIndex): void {
    assertInvariant(through < this.#next, "the index is dropped past what it holds");
    if (through < this.#first) return;
    this.#first = through + 1;
    for (const index of this.membershipChanges(0, this.#first)) this.#changes.delete(index);
    const chunks = Math.floor((this.#first - this.#origin) / CHUNK_ENTRIES);
    this.#chunks.splice(0, chunks);
    this.#origin += chunks * CHUNK_ENTRIES;
  }

  term(index: LogIndex): Term {
    return unboxed(this.#read(index, (chunk, nth) => chunk.terms[nth]));
  }

  segment(index: LogIndex): number {
    return this.#read(index, (chunk, nth) => chunk.segments[nth]);
  }

  /**
   * Returns where to find the log entry `index` in its log file: the byte offset of the record that contains
   * it.
   */
  offset(index: LogIndex): number {
    return this.#read(index, (chunk, nth) => chunk.offsets[nth]);
  }

  /** Returns the file offset at which the data of entry `index` starts. */
  dataStart(index: LogIndex): number {
    return this.#read(index, (chunk, nth) => chunk.dataStarts[nth]);
  }

  /** Returns the file offset just after the data of entry `index`. */
  dataEnd(index: LogIndex): number {
    return this.#read(index, (chunk, nth) => chunk.dataEnds[nth]);
  }

  /** Returns the CRC-32 of the data of entry `index`. */
  checksum(index: LogIndex): number {
    return this.#read(index, (chunk, nth) => chunk.checksums[nth]);
  }

  kind(index: LogIndex): RaftEntry["kind"] {
    return this.#changes.has(index) ? EntryKind.ConfChange : EntryKind.Command;
  }

  /** Returns the indexes of the membership changes in [`lo`, `hi`), in ascending order. */
  membershipChanges(lo: LogIndex, hi: LogIndex): LogIndex[] {
    return [...this.#changes].filter((index) => index >= lo && index < hi);
  }

  #read(index: LogIndex, column: (chunk: Chunk, nth: number) => number | undefined): number {
    const slot = index - this.#origin;
    const chunk = this.#chunks[Math.floor(slot / CHUNK_ENTRIES)];
    const value =
      chunk === undefined || index < this.#first || index >= this.#next
        ? undefined
        : column(chunk, slot % CHUNK_ENTRIES);
    if (value === undefined) throw invariantError(`entry ${index} is not in the index`);
    return value;
  }
}
