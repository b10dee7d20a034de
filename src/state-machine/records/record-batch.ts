/**
 * Collects encoded state records in one buffer, so that a checkpoint of many small records needs only one
 * allocation.
 */
import { ByteWriter } from "../../base/codec/byte-writer.ts";

/**
 * A change to one key of the stored state, where a `null` value deletes the key. It has the same shape as the
 * state store's changes.
 */
export interface RecordChange {
  readonly key: string;
  readonly value: Uint8Array | null;
}

const CAPACITY_HINT = 16 * 1024;
/**
 * Makes large records fill a batch sooner: every this many bytes count as one more record towards the batch's
 * limit (`recordsMax`). The limit is meant to bound encoding time, and copying this many bytes takes about as
 * long as encoding one small record.
 */
const BYTES_OF_A_RECORD = 1024;

export class RecordBatch {
  /** The writer for the next record's value. Call `put` afterwards to give the record its key. */
  readonly writer = new ByteWriter(CAPACITY_HINT);
  readonly #chunkBytes: number;
  readonly #onChunk: (changes: readonly RecordChange[]) => void;
  #keys: string[] = [];
  /** The buffer offset at which each record starts, or -1 for a deletion. */
  #starts: number[] = [];
  #written = 0;
  /**
   * The number of state records at which this batch counts as full. Code that has more changed records to
   * save stops adding them, and keeps the rest for the next batch.
   */
  recordsMax = Number.POSITIVE_INFINITY;
  /**
   * Whether this batch of state records will be discarded, because this copy of the state is never saved to
   * disk. The code that fills the batch may then skip encoding the records.
   */
  isDropped = false;

  /** `onChunk` receives the collected records whenever they reach `chunkBytes`. */
  constructor(
    chunkBytes = Number.POSITIVE_INFINITY,
    onChunk: (changes: readonly RecordChange[]) => void = () => undefined,
  ) {
    this.#chunkBytes = chunkBytes;
    this.#onChunk = onChunk;
  }

  /** Whether the batch has reached `recordsMax`. A large record counts as several. */
  get isFull(): boolean {
    return this.#keys.length + this.#written / BYTES_OF_A_RECORD >= this.recordsMax;
  }

  /** Takes items from the front of the list and writes their records, until the batch is full. */
  drain<Item>(items: Item[], write: (item: Item) => void): void {
    let taken = 0;
    for (const item of items) {
      if (this.isFull) break;
      write(item);
      taken += 1;
    }
    items.splice(0, taken);
  }

  /** Ends a record: the bytes written since the last `put` are the value of `key`. */
  put(key: string): void {
    this.#keys.push(key);
    this.#starts.push(this.#written);
    this.#written = this.writer.length;
    if (this.#written >= this.#chunkBytes) this.#onChunk(this.take());
  }

  remove(key: string): void {
    this.#keys.push(key);
    this.#starts.push(-1);
  }

  /** Returns all collected changes in order, and empties the batch. */
  take(): readonly RecordChange[] {
    const bytes = this.writer.take();
    const starts = this.#starts;
    const changes: RecordChange[] = new Array(this.#keys.length);
    let end = bytes.length;
    for (let i = starts.length - 1; i >= 0; i -= 1) {
      const key = this.#keys[i] ?? "";
      const start = starts[i] ?? -1;
      changes[i] = { key, value: start === -1 ? null : bytes.subarray(start, end) };
      if (start !== -1) end = start;
    }
    this.#keys = [];
    this.#starts = [];
    this.#written = 0;
    return changes;
  }
}
