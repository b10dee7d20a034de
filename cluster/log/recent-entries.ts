/**
 * The newest entries, kept in memory so that a read near the head of the log never touches the disk. A contiguous run that
 * ends at the log's last entry (or is empty), bounded by bytes and by number.
 */
import type { Entry, LogIndex } from "../base/types.js";

/** Approximate memory of an entry besides its payload, so that many small entries are bounded too. */
const ENTRY_OVERHEAD_BYTES = 128;
/** More small entries would outlive the young generation, and their buffers with them. A member that lags further is served from disk. */
const ENTRIES_MAX = 256;

export class RecentEntries {
  readonly #bytesMax: number;
  /** Slots before `#head` were evicted. */
  #entries: (Entry | undefined)[] = [];
  #head = 0;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Index of the oldest entry that is kept; Infinity when none is. */
  get first(): LogIndex {
    return this.#entries[this.#head]?.index ?? Number.POSITIVE_INFINITY;
  }

  /** Adds the entry after the newest. */
  push(entry: Entry): void {
    this.#entries.push(entry);
    this.#bytes += entry.data.byteLength + ENTRY_OVERHEAD_BYTES;
    while (this.#bytes > this.#bytesMax && this.#head < this.#entries.length) this.#letGoOfOldest();
    if (this.#entries.length - this.#head > ENTRIES_MAX) this.#letGoOfOldest();
  }

  /** Forgets entry `from` and all after it. */
  cutFrom(from: LogIndex): void {
    const { first } = this;
    while (this.#entries.length > this.#head && first + (this.#entries.length - this.#head) > from) {
      const entry = this.#entries.pop();
      if (entry !== undefined) this.#bytes -= entry.data.byteLength + ENTRY_OVERHEAD_BYTES;
    }
  }

  /** Forgets entry `through` and all before it. */
  dropThrough(through: LogIndex): void {
    while (this.first <= through) this.#letGoOfOldest();
  }

  /** The entry, which must be kept. */
  at(index: LogIndex): Entry | undefined {
    return this.#entries[this.#head + (index - this.first)];
  }

  #letGoOfOldest(): void {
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
