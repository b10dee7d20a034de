/**
 * Holds a shared subscription's unassigned messages in position order. New messages are appended, and those
 * that a subscriber returns are inserted near the front. Each chunk is one record, so a checkpoint writes
 * only the chunks that changed.
 */
import { firstIndex, firstIndexFrom } from "../../../common/search.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { encodeWaiting, type UnassignedMessage } from "./shared-records.ts";

/**
 * The target number of messages per backlog chunk. Each chunk is one record, which is rewritten whenever it
 * changes.
 */
const CHUNK_ITEMS = 256;

interface Chunk {
  readonly number: number;
  items: UnassignedMessage[];
  /** The index in `items` of the first message that is still queued. Earlier ones have been dequeued. */
  start: number;
}

export class SharedBacklog {
  /** The waiting messages in position order, divided into non-empty chunks. */
  #chunks: Chunk[] = [];
  #size = 0;
  #nextChunk = 1;
  /**
   * A shared subscription's queue of messages is stored in numbered chunks. These are the numbers of the
   * chunks that were changed or removed since the last checkpoint.
   */
  readonly #changed = new Set<number>();

  get size(): number {
    return this.#size;
  }

  /**
   * A shared subscription's message queue is stored in numbered chunks, and this is the number for the next
   * new chunk. When loading the state, set it before loading the chunks.
   */
  get nextChunk(): number {
    return this.#nextChunk;
  }

  set nextChunk(number: number) {
    this.#nextChunk = number;
  }

  get first(): UnassignedMessage | undefined {
    const chunk = this.#chunks[0];
    return chunk?.items[chunk.start];
  }

  /**
   * Queues a message until a subscriber of the shared subscription can take it. The queue is kept sorted by
   * stream position. The message must not be in the queue already.
   */
  add(item: UnassignedMessage): void {
    this.#size += 1;
    const last = this.#chunks.at(-1);
    if (last === undefined || (lastPosition(last) < item.position && count(last) >= CHUNK_ITEMS)) {
      this.#chunks.push(this.#newChunk([item]));
    } else if (lastPosition(last) < item.position) {
      last.items.push(item);
      this.#changed.add(last.number);
    } else this.#insert(item);
  }

  has(position: number): boolean {
    return this.after(position - 1)?.position === position;
  }

  /** Returns the oldest queued message after `position`. Unlike `items`, it can be used while removing messages. */
  after(position: number): UnassignedMessage | undefined {
    const { first } = this;
    if (first === undefined || first.position > position) return first;
    const chunk = this.#chunks[firstIndex(this.#chunks, (one) => lastPosition(one) > position)];
    return chunk?.items[firstIndexFrom(chunk.items, chunk.start, (item) => item.position > position)];
  }

  shift(): UnassignedMessage | undefined {
    const chunk = this.#chunks[0];
    const item = chunk?.items[chunk.start];
    if (chunk === undefined || item === undefined) return undefined;
    this.#size -= 1;
    this.#changed.add(chunk.number);
    chunk.start += 1;
    if (chunk.start === chunk.items.length) this.#chunks.shift();
    else if (chunk.start === CHUNK_ITEMS) {
      chunk.items = chunk.items.slice(chunk.start);
      chunk.start = 0;
    }
    return item;
  }

  /** Removes the message at `position`, which must be queued. An ordered subscription assigns from the middle. */
  remove(position: number): void {
    const at = firstIndex(this.#chunks, (one) => lastPosition(one) >= position);
    const chunk = this.#chunks[at];
    if (chunk === undefined) return;
    chunk.items.splice(
      firstIndexFrom(chunk.items, chunk.start, (item) => item.position >= position),
      1,
    );
    this.#size -= 1;
    this.#changed.add(chunk.number);
    const previous = this.#chunks[at - 1];
    // Join small neighbours, so that the messages of a slow subscriber do not each keep a chunk.
    if (previous !== undefined && count(chunk) > 0 && count(previous) + count(chunk) <= CHUNK_ITEMS / 2) {
      previous.items.push(...chunk.items.slice(chunk.start));
      this.#changed.add(previous.number);
    } else if (count(chunk) > 0) return;
    this.#chunks.splice(at, 1);
  }

  /** Yields the queued messages, oldest first. */
  *items(): Iterable<UnassignedMessage> {
    for (const { items, start } of this.#chunks) yield* items.slice(start);
  }

  /** Replaces each queued message with one that has the same position. */
  replaceEach(replacementOf: (item: UnassignedMessage) => UnassignedMessage): void {
    for (const chunk of this.#chunks) {
      chunk.items = chunk.items.slice(chunk.start).map(replacementOf);
      chunk.start = 0;
      this.#changed.add(chunk.number);
    }
  }

  clear(): void {
    for (const { number } of this.#chunks) this.#changed.add(number);
    this.#chunks = [];
    this.#size = 0;
  }

  /**
   * Saves the changes to a shared subscription's message queue, by adding them to `out`. The queue is stored
   * in numbered chunks, so that only the changed chunks have to be written or deleted. `keyOf` returns a
   * chunk's storage key.
   */
  writeChanges(out: RecordBatch, keyOf: (chunk: number) => string): void {
    if (this.#changed.size === 0) return;
    for (const chunk of this.#chunks) {
      if (this.#changed.delete(chunk.number)) writeChunk(out, keyOf, chunk);
    }
    for (const number of this.#changed) out.remove(keyOf(number));
    this.#changed.clear();
  }

  writeAll(out: RecordBatch, keyOf: (chunk: number) => string): void {
    for (const chunk of this.#chunks) writeChunk(out, keyOf, chunk);
  }

  /**
   * Restores the backlog from non-empty chunks, given in any order. Returns false if they overlap or have
   * invalid numbers.
   */
  load(chunks: readonly { readonly number: number; readonly items: UnassignedMessage[] }[]): boolean {
    this.#chunks = chunks
      .map(({ number, items }) => ({ number, items, start: 0 }))
      .sort((a, b) => (a.items[0]?.position ?? 0) - (b.items[0]?.position ?? 0));
    let position = 0;
    for (const chunk of this.#chunks) {
      this.#size += chunk.items.length;
      if (chunk.number >= this.#nextChunk || (chunk.items[0]?.position ?? 0) <= position) return false;
      position = lastPosition(chunk);
    }
    return true;
  }

  #newChunk(items: UnassignedMessage[]): Chunk {
    const number = this.#nextChunk;
    this.#nextChunk += 1;
    this.#changed.add(number);
    return { number, items, start: 0 };
  }

  /**
   * Puts a message that a subscriber did not acknowledge back into the shared subscription's queue, in order
   * of stream position. It is usually among the oldest, so the search starts at the front.
   */
  #insert(item: UnassignedMessage): void {
    const at = this.#chunks.findIndex((chunk) => lastPosition(chunk) > item.position);
    const chunk = this.#chunks[at];
    if (chunk === undefined) return;
    const { items } = chunk;
    let index = chunk.start;
    while ((items[index]?.position ?? Number.POSITIVE_INFINITY) < item.position) index += 1;
    items.splice(index, 0, item);
    this.#changed.add(chunk.number);
    if (count(chunk) < 2 * CHUNK_ITEMS) return;
    const middle = chunk.start + CHUNK_ITEMS;
    this.#chunks.splice(at + 1, 0, this.#newChunk(items.slice(middle)));
    items.length = middle;
  }
}

function count(chunk: Chunk): number {
  return chunk.items.length - chunk.start;
}

function lastPosition(chunk: Chunk): number {
  return chunk.items.at(-1)?.position ?? 0;
}

function writeChunk(out: RecordBatch, keyOf: (chunk: number) => string, chunk: Chunk): void {
  encodeWaiting(out.writer, chunk.start === 0 ? chunk.items : chunk.items.slice(chunk.start));
  out.put(keyOf(chunk.number));
}
