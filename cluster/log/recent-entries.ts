/**
 * An in-memory cache of the newest log entries, so that reads near the end of the log need no disk access. It
 * is either empty or holds a contiguous range that ends at the last entry, limited by size and by count.
 */
import type { LogIndex, RaftEntry } from "../base/types.ts";

/**
 * The approximate memory that a cached entry uses besides its payload. It makes small entries count towards
 * the size limit.
 */
const ENTRY_OVERHEAD_BYTES = 128;
/**
 * The default limit on the number of entries cached in memory. A follower that lags further is served from
 * disk. The cache is small to keep garbage collection cheap: entries that stayed longer would be moved to
 * V8's old generation, which is costly to collect.
 */
const ENTRIES_MAX = 256;

export class RecentEntries {
  readonly #bytesMax: number;
  readonly #entriesMax: number;
  /** The cached entries in log order. The slots before `#head` have been evicted and are `undefined`. */
  #entries: (RaftEntry | undefined)[] = [];
  #head = 0;
  #bytes = 0;

  constructor(bytesMax: number, entriesMax: number = ENTRIES_MAX) {
    this.#entriesMax = entriesMax;
    this.#bytesMax = bytesMax;
  }

  /** The log index of the oldest cached entry, or `Infinity` if the cache is empty. */
  get first(): LogIndex {
    return this.#entries[this.#head]?.index ?? Number.POSITIVE_INFINITY;
  }

  /** Adds the next log entry to the cache, and evicts the oldest entries if a limit is exceeded. */
  push(entry: RaftEntry): void {
    this.#entries.push(entry);
    this.#bytes += entry.data.byteLength + ENTRY_OVERHEAD_BYTES;
    while (this.#bytes > this.#bytesMax && this.#head < this.#entries.length) this.#evictOldest();
    if (this.#entries.length - this.#head > this.#entriesMax) this.#evictOldest();
  }

  /** Removes the entry at index `from` and all later entries from the cache. */
  cutFrom(from: LogIndex): void {
    const { first } = this;
    while (this.#entries.length > this.#head && first + (this.#entries.length - this.#head) > from) {
      const entry = this.#entries.pop();
      if (entry !== undefined) this.#bytes -= entry.data.byteLength + ENTRY_OVERHEAD_BYTES;
    }
  }

  /** Removes all entries up to and including index `through` from the cache. */
  dropThrough(through: LogIndex): void {
    while (this.first <= through) this.#evictOldest();
  }

  /** Returns the entry at log index `index`, which must be in the cache. */
  at(index: LogIndex): RaftEntry | undefined {
    return this.#entries[this.#head + (index - this.first)];
  }

  #evictOldest(): void {
    const oldest = this.#entries[this.#head];
    if (oldest === undefined) return;
    this.#bytes -= oldest.data.byteLength + ENTRY_OVERHEAD_BYTES;
    this.#entries[this.#head] = undefined;
    this.#head += 1;
    if (this.#head < ENTRIES_MAX) return;
    this.#entries.splice(0, this.#head);
    this.#head = 0;
  }
}
