/**
 * An LRU cache for data decompressed from segments. It is limited in bytes, and drops entries that are no
 * longer used.
 */

interface Kept<Value> {
  value: Value | undefined;
  readonly bytes: number;
  isUsed: boolean;
}

export class ReadCache<Key, Value> {
  bytes = 0;
  readonly #bytesMax: number;
  /** The cache entries, least recently used first. */
  readonly #kept = new Map<Key, Kept<Value>>();

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  keys(): Key[] {
    return [...this.#kept.keys()];
  }

  get(key: Key): Value | undefined {
    const kept = this.#kept.get(key);
    if (kept === undefined) return undefined;
    kept.isUsed = true;
    this.#kept.delete(key);
    this.#kept.set(key, kept);
    return kept.value;
  }

  /**
   * Adds an entry. If the cache is full, the keys in `spare` are evicted before the least recently used
   * entries.
   */
  set(key: Key, value: Value, bytes: number, spare: readonly Key[] = []): void {
    this.#delete(key);
    for (const keys of [spare, this.#kept.keys()]) {
      for (const other of keys) {
        if (this.bytes + bytes <= this.#bytesMax) break;
        this.#delete(other);
      }
    }
    this.#kept.set(key, { value, bytes, isUsed: true });
    this.bytes += bytes;
  }

  /** Evicts the entries that have not been used since the previous sweep. */
  sweep(): void {
    for (const [key, kept] of this.#kept) {
      if (kept.isUsed) kept.isUsed = false;
      else this.#delete(key);
    }
  }

  #delete(key: Key): void {
    const kept = this.#kept.get(key);
    if (kept === undefined) return;
    this.bytes -= kept.bytes;
    // Clear the value explicitly, because the map's old hash tables keep their entries alive until the next
    // full garbage collection.
    kept.value = undefined;
    this.#kept.delete(key);
  }
}
