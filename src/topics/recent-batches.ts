/** Batches kept in memory, so that a subscriber that is slightly behind costs neither a read of the store nor an encoding. */

import { isCacheable } from "../base/topic-names/topic-name.js";
import { bodyBytes } from "../state-machine/effects.js";
import type { DeliveryBatch } from "./subscriber.js";

/** Shared by all brokers that keep no batch, which saves an array each. */
const NONE: Kept[] = [];

/** One topic broker's batches, flushed or read from the store: disjoint ranges of positions in order. */
export class KeptBatches {
  #ranges = NONE;
  #isClosed = false;

  /** The batch that continues after the cursor; `null` when it is not in memory. */
  find(cursor: number): Kept | null {
    const kept = this.#ranges[this.#indexAfter(cursor) - 1];
    return kept !== undefined && cursor < kept.batch.through ? kept : null;
  }

  /** Where the next kept batch above the cursor starts: a read need not go further. */
  nextStart(cursor: number): number {
    return this.#ranges[this.#indexAfter(cursor)]?.batch.after ?? Number.POSITIVE_INFINITY;
  }

  /** Keeps a batch, unless a part of its range is kept already or it has a dead letter. */
  add(batch: DeliveryBatch, trimmedThrough: number, budget: RecentBatches): void {
    if (this.#isClosed || !batch.messages.every(({ topic }) => isCacheable(topic))) return;
    const index = this.#indexAfter(batch.after);
    const before = this.#ranges[index - 1]?.batch;
    const next = this.#ranges[index]?.batch;
    if (before !== undefined && before.through > batch.after) return;
    if (next !== undefined && next.after < batch.through) return;
    const kept = budget.add(this, batch, trimmedThrough);
    if (this.#ranges.length === 0) this.#ranges = [kept];
    else this.#ranges.splice(index, 0, kept);
    budget.reweigh(kept);
  }

  /** A batch may have been encoded in another format since it was kept. */
  reweigh(batch: DeliveryBatch): void {
    const kept = this.#ranges[this.#indexAfter(batch.after) - 1];
    if (kept?.batch === batch) kept.budget.reweigh(kept);
  }

  remove(kept: Kept): void {
    if (this.#ranges.length === 1) this.#ranges = NONE;
    else this.#ranges.splice(this.#indexAfter(kept.batch.after) - 1, 1);
    kept.budget.remove(kept);
  }

  removeAllOf(budget: RecentBatches): void {
    for (const kept of this.#ranges.filter((it) => it.budget === budget)) this.remove(kept);
  }

  /** Drops all batches and accepts no more. */
  close(): void {
    this.#isClosed = true;
    this.clear();
  }

  clear(): void {
    const ranges = this.#ranges;
    this.#ranges = NONE;
    for (const kept of ranges) kept.budget.remove(kept);
  }

  /** How many batches start at or below the position. */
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

/** Memory of a message beside payload and properties: the object, array slots, its header in an encoding. */
const MESSAGE_OVERHEAD_BYTES = 160;

/** Memory of a batch beside its messages. Also bounds the number of batches. */
const BATCH_OVERHEAD_BYTES = 1_024;

/** A subscriber that is further behind reads from the store. Without this limit, a slow topic would take hours to fill the budget with batches that nobody asks for. */
const AGE_MS_MAX = 10_000;

/** A kept batch, in a list that is linked from oldest to newest. */
export interface Kept {
  readonly batch: DeliveryBatch;
  /** As in `ReadPage`. */
  readonly trimmedThrough: number;
  readonly home: KeptBatches;
  readonly budget: RecentBatches;
  readonly keptAtMs: number;
  /** Memory that its payloads are views of. */
  readonly buffers: readonly ArrayBufferLike[];
  /** Estimated size of one encoding. */
  readonly encodingBytes: number;
  /** Its share of the budget, without `buffers`. */
  bytes: number;
  /** `PresentTopics.departures` when its topics were last found to exist; -1 before the first check. */
  topicsVersion: number;
  older: Kept | null;
  newer: Kept | null;
}

/** The memory budget of all brokers' batches. Evicts the oldest first. */
export class RecentBatches {
  readonly #bytesMax: number;
  readonly #monotonicMs: () => number;
  #bytes = 0;
  #oldest: Kept | null = null;
  #newest: Kept | null = null;
  /**
   * A small payload is a view of a whole log entry and keeps all of it in memory: entries are counted, once each however
   * many batches hold a part.
   */
  readonly #holders = new Map<ArrayBufferLike, number>();

  /** Without a clock, batches do not age. */
  constructor(bytesMax: number, monotonicMs = (): number => 0) {
    this.#monotonicMs = monotonicMs;
    this.#bytesMax = bytesMax;
  }

  /** Estimated memory of everything that is kept. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Adds the newest batch. `home` calls `reweigh` once it has stored the result. */
  add(home: KeptBatches, batch: DeliveryBatch, trimmedThrough: number): Kept {
    const kept: Kept = {
      batch,
      trimmedThrough,
      home,
      budget: this,
      keptAtMs: this.#monotonicMs(),
      buffers: buffersOf(batch),
      encodingBytes: encodingBytesOf(batch),
      bytes: 0,
      topicsVersion: -1,
      older: this.#newest,
      newer: null,
    };
    if (this.#newest === null) this.#oldest = kept;
    else this.#newest.newer = kept;
    this.#newest = kept;
    for (const buffer of kept.buffers) this.#hold(buffer);
    return kept;
  }

  /** Recounts a batch with its current encodings, and evicts the oldest batches while over the limit or too old. */
  reweigh(kept: Kept): void {
    const bytes =
      BATCH_OVERHEAD_BYTES +
      kept.batch.messages.length * MESSAGE_OVERHEAD_BYTES +
      kept.encodingBytes * kept.batch.encodings;
    this.#bytes += bytes - kept.bytes;
    kept.bytes = bytes;
    const oldMs = kept.keptAtMs - AGE_MS_MAX;
    while (this.#oldest !== null && (this.#bytes > this.#bytesMax || this.#oldest.keptAtMs < oldMs))
      this.#oldest.home.remove(this.#oldest);
  }

  /** Only for `KeptBatches`, which has to drop the batch too. */
  remove(kept: Kept): void {
    if (kept.older === null) this.#oldest = kept.newer;
    else kept.older.newer = kept.newer;
    if (kept.newer === null) this.#newest = kept.older;
    else kept.newer.older = kept.older;
    this.#bytes -= kept.bytes;
    for (const buffer of kept.buffers) this.#letGo(buffer);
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

/** Adjacent messages mostly share a buffer, so this removes nearly all duplicates; the rest do no harm. */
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
