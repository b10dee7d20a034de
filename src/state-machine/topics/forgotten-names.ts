/**
 * Remembers topics that were removed long ago for being empty. When a client reads a topic that does not
 * exist, this tells whether the topic once had messages or never had any. Recently removed topics are kept by
 * name in `PastTopics` instead.
 *
 * Each bucket of the hash table is saved as one record. For each topic, oldest
 * first, it has a 4-byte hash of the name and the 6-byte stream position of the last message:
 *
 *     f/<bucket>   (hash position)...
 */
import { ownedCopy } from "../../base/codec/owned-copy.ts";
import { COSTS } from "../footprint.ts";
import { hashText } from "../hash.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  openRecord,
  RECORD_VERSION,
  recordKey,
  recordNumberOf,
  type StateRecord,
} from "../records/records.ts";

/**
 * The number of buckets in the hash table of removed topics' names. The table holds about the last million
 * names in 10 MiB. It stores only hashes, so 1 in 16 million unknown names is mistaken for a removed topic.
 */
const BUCKETS = 4_096;
const NAMES_PER_BUCKET_MAX = 256;
const HASH_BYTES = 4;
const POSITION_BYTES = 6;
const NAME_BYTES = HASH_BYTES + POSITION_BYTES;
/** The room for further names that a growing bucket gets. */
const SPARE_BYTES = 7 * NAME_BYTES;
const EMPTY = Buffer.alloc(0);

function placeOf(name: string): { readonly number: number; readonly hash: number } {
  const bits = hashText(name);
  return { number: Math.floor(bits / 2 ** 32) % BUCKETS, hash: bits % 2 ** 32 };
}

export class ForgottenNames {
  /**
   * The total size of the buffers that hold the hashed names of removed topics. They are allocated outside
   * the V8 heap. See footprint.ts.
   */
  outsideBytes = 0;
  readonly #buckets = new Map<number, Buffer>();
  readonly #changed = new Set<number>();

  get memoryBytes(): number {
    return this.outsideBytes + COSTS.buffer * this.#buckets.size;
  }

  /**
   * Returns the stream position of the last message that the removed topic `name` had, or 0 if no such topic
   * is remembered.
   */
  positionOf(name: string): number {
    const { number, hash } = placeOf(name);
    const bucket = this.#buckets.get(number) ?? EMPTY;
    for (let at = bucket.length - NAME_BYTES; at >= 0; at -= NAME_BYTES)
      if (bucket.readUInt32LE(at) === hash) return bucket.readUIntLE(at + HASH_BYTES, POSITION_BYTES);
    return 0;
  }

  add(name: string, position: number): void {
    const { number, hash } = placeOf(name);
    const before = this.#buckets.get(number) ?? EMPTY;
    const kept = before.subarray(-NAME_BYTES * (NAMES_PER_BUCKET_MAX - 1));
    const length = kept.length + NAME_BYTES;
    // Reuse the bucket's memory, because a new buffer for each name is much garbage in a flood of evictions.
    const hasRoom = before.length > 0 && length <= before.buffer.byteLength;
    const bucket = Buffer.from(hasRoom ? before.buffer : new ArrayBuffer(length + SPARE_BYTES), 0, length);
    bucket.set(kept);
    bucket.writeUInt32LE(hash, kept.length);
    bucket.writeUIntLE(position, kept.length + HASH_BYTES, POSITION_BYTES);
    this.#set(number, bucket);
    this.#changed.add(number);
  }

  writeChanges(out: RecordBatch): void {
    for (const number of this.#changed) this.#write(out, number);
    this.#changed.clear();
  }

  writeAll(out: RecordBatch): void {
    for (const number of this.#buckets.keys()) this.#write(out, number);
  }

  load({ key, value }: StateRecord): void {
    const reader = openRecord(value);
    const bytes = ownedCopy(reader.blob());
    if (bytes.length % NAME_BYTES !== 0) throw reader.malformed("half a name");
    reader.end();
    this.#set(recordNumberOf("f", key), Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
  }

  #set(number: number, bucket: Buffer): void {
    this.outsideBytes += bucket.length - (this.#buckets.get(number)?.length ?? 0);
    this.#buckets.set(number, bucket);
  }

  #write(out: RecordBatch, number: number): void {
    out.writer.byte(RECORD_VERSION);
    out.writer.blob(this.#buckets.get(number) ?? EMPTY);
    out.put(recordKey("f", number));
  }
}
