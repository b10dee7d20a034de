/**
 * Keeps one cache for each of many owners, such as filter sets, under one memory limit. When the limit is
 * reached, all caches are discarded. Owners are held weakly, so they need not be removed.
 */
export class BoundedCaches<Owner extends object, Cache> {
  readonly #bytesMax: number;
  #caches = new WeakMap<Owner, Cache>();
  /** The bytes that were added since the caches were last discarded. */
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get(owner: Owner): Cache | undefined {
    return this.#caches.get(owner);
  }

  /** Stores an owner's cache, which has grown by `addedBytes`. */
  set(owner: Owner, cache: Cache, addedBytes: number): void {
    this.#caches.set(owner, cache);
    this.#bytes += addedBytes;
    if (this.#bytes <= this.#bytesMax) return;
    this.#caches = new WeakMap();
    this.#bytes = 0;
  }
}
