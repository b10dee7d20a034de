/**
 * An in-memory index of the term and file location of every uncompacted log entry. It uses chunks of three
 * typed arrays, so an entry costs 16 bytes and no object. It covers the contiguous range from `first` to
 * `next - 1`. Entries are added at the end, and can be removed from either end.
 */
import { assertInvariant, invariantError } from "../../common/errors.js";
import type { LogIndex, Term } from "../base/types.js";

const CHUNK_ENTRIES = 4096;
/**
 * File offsets are divided by 8 before they are stored in the in-memory index. Log records are aligned to 8
 * bytes, so nothing is lost, and 32 bits can address a 32 GiB file.
 */
const OFFSET_UNIT = 8;

interface Chunk {
  readonly terms: Float64Array;
  readonly segments: Uint32Array;
  readonly offsets: Uint32Array;
}

function newChunk(): Chunk {
  return {
    terms: new Float64Array(CHUNK_ENTRIES),
    segments: new Uint32Array(CHUNK_ENTRIES),
    offsets: new Uint32Array(CHUNK_ENTRIES),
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
    this.#origin = first;
    this.#first = first;
    this.#next = first;
  }

  /**
   * Records the term and disk location of the next log entry. `segment` is the number of its log file.
   * `offset`, a multiple of 8, is where the record that contains it starts.
   */
  push(term: Term, segment: number, offset: number): void {
    const slot = this.#next - this.#origin;
    const at = Math.floor(slot / CHUNK_ENTRIES);
    let chunk = this.#chunks[at];
    if (chunk === undefined) {
      chunk = newChunk();
      this.#chunks[at] = chunk;
    }
    const nth = slot % CHUNK_ENTRIES;
    chunk.terms[nth] = term;
    chunk.segments[nth] = segment;
    chunk.offsets[nth] = offset / OFFSET_UNIT;
    this.#next += 1;
  }

  /** Removes the entry at index `from` and all later entries. */
  cutFrom(from: LogIndex): void {
    assertInvariant(from >= this.#first && from <= this.#next, "the index is cut outside of what it holds");
    this.#next = from;
    this.#chunks.length = Math.ceil((from - this.#origin) / CHUNK_ENTRIES);
  }

  /** Removes all entries up to and including index `through`. */
  dropThrough(through: LogIndex): void {
    assertInvariant(through < this.#next, "the index is dropped past what it holds");
    if (through < this.#first) return;
    this.#first = through + 1;
    const chunks = Math.floor((this.#first - this.#origin) / CHUNK_ENTRIES);
    this.#chunks.splice(0, chunks);
    this.#origin += chunks * CHUNK_ENTRIES;
  }

  term(index: LogIndex): Term {
    return this.#read(index, (chunk, nth) => chunk.terms[nth]);
  }

  segment(index: LogIndex): number {
    return this.#read(index, (chunk, nth) => chunk.segments[nth]);
  }

  /**
   * Returns where to find the log entry `index` in its log file: the byte offset of the record that contains
   * it.
   */
  offset(index: LogIndex): number {
    return this.#read(index, (chunk, nth) => chunk.offsets[nth]) * OFFSET_UNIT;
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
