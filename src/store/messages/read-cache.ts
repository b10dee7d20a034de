/** Keeps what readers of packed segments have inflated, up to a number of bytes and only while it is in use. */

interface Kept<Value> {
  value: Value | undefined;
  readonly bytes: number;
  isUsed: boolean;
}

export class ReadCache<Key, Value> {
  bytes = 0;
  readonly #bytesMax: number;
  /** The least recently used first. */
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

  /** If room is short, the keys in `spare` go before the least recently used ones. */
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

  /** Drops what has not been used since the last call. */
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
    // The map's former tables keep their entries alive until the next full collection.
    kept.value = undefined;
    this.#kept.delete(key);
  }
}
