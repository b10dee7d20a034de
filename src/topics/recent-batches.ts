/**
 * Caches recent batches, so that a subscriber that is slightly behind needs neither a store read nor a new
 * encoding.
 */

import { isCacheable } from "../base/topic-names/topic-name.ts";
import { bodyBytes } from "../state-machine/message.ts";
import type { DeliveryBatch } from "./subscriber.ts";

/** The array that every empty `BatchCache` shares, which saves an allocation each. */
const NONE: CachedBatch[] = [];

/**
 * Caches batches of messages for the subscribers that share one set of topic filters. The batches were
 * recently delivered live or read from the store. They are sorted by stream position, and do not overlap.
 */
export class BatchCache {
  #ranges = NONE;
  #isClosed = false;

  /**
   * Returns the cached batch of messages that covers the position right after `cursor`, or `null` if there is
   * none.
   */
  find(cursor: number): CachedBatch | null {
    const cached = this.#ranges[this.#indexAfter(cursor) - 1];
    return cached !== undefined && cursor < cached.batch.through ? cached : null;
  }

  /**
   * Returns the stream position at which the next cached batch of messages after `cursor` starts, or Infinity
   * if there is none. A lagging subscriber needs to read from the store only up to there, and can then use
   * the cache.
   */
  nextStart(cursor: number): number {
    return this.#ranges[this.#indexAfter(cursor)]?.batch.after ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Caches a batch of messages under the memory limit `budget`, unless it overlaps a cached batch. A batch
   * with a dead letter is never cached. Deleting the original topic erases a dead letter's payload, and the
   * cache would keep serving it.
   */
  add(batch: DeliveryBatch, trimmedThrough: number, budget: RecentBatches): void {
    if (this.#isClosed || !batch.messages.every(({ topic }) => isCacheable(topic))) return;
    const index = this.#indexAfter(batch.after);
    const before = this.#ranges[index - 1]?.batch;
    const next = this.#ranges[index]?.batch;
    if (before !== undefined && before.through > batch.after) return;
    if (next !== undefined && next.after < batch.through) return;
    const cached = budget.add(this, batch, trimmedThrough);
    if (this.#ranges.length === 0) this.#ranges = [cached];
    else this.#ranges.splice(index, 0, cached);
    budget.reweigh(cached);
  }

  /**
   * Updates the memory accounted for a cached batch, which may have been encoded in another format since it
   * was added.
   */
  reweigh(batch: DeliveryBatch): void {
    const cached = this.#ranges[this.#indexAfter(batch.after) - 1];
    if (cached?.batch === batch) cached.budget.reweigh(cached);
  }

  remove(cached: CachedBatch): void {
    if (this.#ranges.length === 1) this.#ranges = NONE;
    else this.#ranges.splice(this.#indexAfter(cached.batch.after) - 1, 1);
    cached.budget.remove(cached);
  }

  removeAllOf(budget: RecentBatches): void {
    for (const cached of this.#ranges.filter((it) => it.budget === budget)) this.remove(cached);
  }

  /** Empties this cache of message batches for good: later calls of `add` do nothing. */
  close(): void {
    this.#isClosed = true;
    this.clear();
  }

  clear(): void {
    const ranges = this.#ranges;
    this.#ranges = NONE;
    for (const cached of ranges) cached.budget.remove(cached);
  }

  /** Returns the number of cached batches that start at or below the position. */
  #indexAfter(position: number): number {
    let low = 0;
    let high = this.#ranges.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if ((this.#ranges[middle]?.batch.after ?? 0) > position) high = middle;
      else low = middle + 1;
    }
    return low;
  }
}

/**
 * The estimated memory that a cached message uses besides its payload and properties. It is counted once for
 * the message's JavaScript object, and once more for its header in each wire format in which it is cached.
 */
const MESSAGE_OVERHEAD_BYTES = 160;

/**
 * The estimated memory of a cached batch, excluding its messages. Even an empty batch counts this much, so
 * the cache's byte limit also limits the number of batches.
 */
const BATCH_OVERHEAD_BYTES = 1_024;

/**
 * The maximum age of a cached batch. A subscriber that is further behind reads from the store. Without this
 * limit, a quiet topic would fill the cache over hours with batches that nobody reads.
 */
const AGE_MS_MAX = 10_000;

/** A cached batch, in a doubly linked list from oldest to newest. */
export interface CachedBatch {
  readonly batch: DeliveryBatch;
  /**
   * The last position at which retention had already removed a matching message when this batch was read, or
   * 0 if the read missed nothing. A subscriber whose cursor is below it is told that it missed messages.
   */
  readonly trimmedThrough: number;
  readonly home: BatchCache;
  readonly budget: RecentBatches;
  readonly cachedAtMs: number;
  /** The underlying buffers that the batch's payloads point into, and so keep in memory. */
  readonly buffers: readonly ArrayBufferLike[];
  /** The estimated size of the batch when it is encoded in one wire format. */
  readonly encodingBytes: number;
  /** The bytes that this batch counts against the cache's limit, excluding `buffers`. */
  bytes: number;
  /**
   * How many topic removals the node had counted when this cached batch was last checked for messages of
   * deleted topics, or -1 if it never was. While that count is unchanged, the batch can be delivered without
   * another check.
   */
  topicsVersion: number;
  older: CachedBatch | null;
  newer: CachedBatch | null;
}

/**
 * Enforces one memory limit across the message caches (`BatchCache`) of all subscribers, by evicting the
 * oldest batch of messages first.
 */
export class RecentBatches {
  readonly #bytesMax: number;
  readonly #monotonicMs: () => number;
  #bytes = 0;
  #oldest: CachedBatch | null = null;
  #newest: CachedBatch | null = null;
  /**
   * The reference count of each payload buffer. A small payload is a view of a whole log entry and keeps all
   * of it in memory, so each buffer counts in full, but only once however many batches use it.
   */
  readonly #holders = new Map<ArrayBufferLike, number>();

  /**
   * Creates a cache limited to `bytesMax`. Without the clock `monotonicMs`, batches are never evicted by age.
   */
  constructor(bytesMax: number, monotonicMs = (): number => 0) {
    this.#monotonicMs = monotonicMs;
    this.#bytesMax = bytesMax;
  }

  /** The estimated memory of all cached batches, in bytes. */
  get bytes(): number {
    return this.#bytes;
  }

  /**
   * Registers a batch of messages as the newest entry under the shared memory limit. `home` is the cache that
   * will hold the returned entry. After storing it, that cache must call `reweigh`, which counts its size and
   * evicts old entries.
   */
  add(home: BatchCache, batch: DeliveryBatch, trimmedThrough: number): CachedBatch {
    const cached: CachedBatch = {
      batch,
      trimmedThrough,
      home,
      budget: this,
      cachedAtMs: this.#monotonicMs(),
      buffers: buffersOf(batch),
      encodingBytes: encodingBytesOf(batch),
      bytes: 0,
      topicsVersion: -1,
      older: this.#newest,
      newer: null,
    };
    if (this.#newest === null) this.#oldest = cached;
    else this.#newest.newer = cached;
    this.#newest = cached;
    for (const buffer of cached.buffers) this.#hold(buffer);
    return cached;
  }

  /**
   * Recomputes a batch's memory with its current encodings, then evicts the oldest batches while the cache is
   * over its limit or they are too old.
   */
  reweigh(cached: CachedBatch): void {
    const bytes =
      BATCH_OVERHEAD_BYTES +
      cached.batch.messages.length * MESSAGE_OVERHEAD_BYTES +
      cached.encodingBytes * cached.batch.encodings;
    this.#bytes += bytes - cached.bytes;
    cached.bytes = bytes;
    const oldMs = cached.cachedAtMs - AGE_MS_MAX;
    while (this.#oldest !== null && (this.#bytes > this.#bytesMax || this.#oldest.cachedAtMs < oldMs))
      this.#oldest.home.remove(this.#oldest);
  }

  /**
   * Stops counting a cached batch against the shared memory limit. Only the `BatchCache` that holds the batch
   * may call this, because it must remove the batch from its own list too.
   */
  remove(cached: CachedBatch): void {
    if (cached.older === null) this.#oldest = cached.newer;
    else cached.older.newer = cached.newer;
    if (cached.newer === null) this.#newest = cached.older;
    else cached.newer.older = cached.older;
    this.#bytes -= cached.bytes;
    for (const buffer of cached.buffers) this.#letGo(buffer);
  }

  #hold(buffer: ArrayBufferLike): void {
    const holders = this.#holders.get(buffer) ?? 0;
    if (holders === 0) this.#bytes += buffer.byteLength;
    this.#holders.set(buffer, holders + 1);
  }

  #letGo(buffer: ArrayBufferLike): void {
    const holders = (this.#holders.get(buffer) ?? 0) - 1;
    if (holders > 0) {
      this.#holders.set(buffer, holders);
      return;
    }
    this.#bytes -= buffer.byteLength;
    this.#holders.delete(buffer);
  }
}

/**
 * Returns the buffers that a batch's payloads point into. Only consecutive duplicates are removed: adjacent
 * messages usually share a buffer, and remaining duplicates are harmless.
 */
function buffersOf(batch: DeliveryBatch): ArrayBufferLike[] {
  const buffers: ArrayBufferLike[] = [];
  let last: ArrayBufferLike | null = null;
  for (const { payload } of batch.messages) {
    if (payload.buffer === last) continue;
    last = payload.buffer;
    buffers.push(last);
  }
  return buffers;
}

function encodingBytesOf(batch: DeliveryBatch): number {
  let bytes = 0;
  for (const message of batch.messages) bytes += bodyBytes(message) + MESSAGE_OVERHEAD_BYTES;
  return bytes;
}
