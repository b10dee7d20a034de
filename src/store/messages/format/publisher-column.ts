/**
 * Holds the encoded publishers of the messages in a `RecordTable`, outside the JavaScript heap. Each row of
 * the table refers to its publisher by an offset in this buffer. A topic's consecutive messages usually have
 * the same publisher, and then share one copy.
 */
import type { Publisher } from "../../../state-machine/publisher.ts";
import { decodeStoredPublisher, storedPublisherBytesMax, writeStoredPublisher } from "./stored-publisher.ts";
import { RecordReader, VARINT_BYTES_MAX, writeVarint } from "./varints.ts";

/** The offset that stands for no publisher. The buffer starts with an empty entry, a length of 0. */
export const NO_PUBLISHER = 0;
const FIRST_OFFSET = 1;

export class PublisherColumn {
  bytes: Buffer;
  #length = FIRST_OFFSET;
  /** The offset of the publisher that was added last for each topic. */
  readonly #latest = new Map<number, number>();

  /** Creates an empty column, or one that reads the `bytes` of another. */
  constructor(bytes: Buffer = Buffer.alloc(FIRST_OFFSET)) {
    this.bytes = bytes;
  }

  /** The total size of the publishers that were added. */
  get usedBytes(): number {
    return this.#length - FIRST_OFFSET;
  }

  /** Adds the publisher of a topic's next message, and returns its offset. */
  add(topicId: number, publisher: Publisher | null): number {
    if (publisher === null) return NO_PUBLISHER;
    this.#reserve(storedPublisherBytesMax(publisher));
    return this.#keepIfNew(topicId, writeStoredPublisher(this.bytes, this.#length, publisher));
  }

  /** Works like `add` for a publisher that is encoded, without its length, in `from` from `start` to `end`. */
  addEncoded(topicId: number, from: Buffer, start: number, end: number): number {
    if (start === end) return NO_PUBLISHER;
    this.#reserve(VARINT_BYTES_MAX + end - start);
    const { bytes } = this;
    let at = writeVarint(bytes, this.#length, end - start);
    for (let i = start; i < end; i += 1) bytes[at++] = from[i] ?? 0;
    return this.#keepIfNew(topicId, at);
  }

  at(offset: number): Publisher | null {
    if (offset === NO_PUBLISHER) return null;
    const reader = new RecordReader(this.bytes, offset, this.bytes.length);
    return decodeStoredPublisher(this.bytes, reader.skip(reader.varint()), reader.at);
  }

  /** Returns the stored size of the publisher at `offset`, including its length. */
  sizeAt(offset: number): number {
    const reader = new RecordReader(this.bytes, offset, this.bytes.length);
    reader.skip(reader.varint());
    return reader.at - offset;
  }

  areEqual(one: number, other: number): boolean {
    return one === other || this.#startsWith(other, one, one + this.sizeAt(one));
  }

  /** Copies the publisher at `offset`, with its length, into `to` at `at`. Returns the end offset. */
  copy(offset: number, to: Buffer, at: number): number {
    return at + this.bytes.copy(to, at, offset, offset + this.sizeAt(offset));
  }

  clear(): void {
    this.#length = FIRST_OFFSET;
    this.#latest.clear();
  }

  /** Keeps the publisher that was just written up to `end`, unless it repeats the topic's previous one. */
  #keepIfNew(topicId: number, end: number): number {
    const start = this.#length;
    const latest = this.#latest.get(topicId);
    if (latest !== undefined && this.#startsWith(latest, start, end)) return latest;
    this.#latest.set(topicId, start);
    this.#length = end;
    return start;
  }

  /** Returns whether the bytes at `offset` equal those from `start` to `end`. */
  #startsWith(offset: number, start: number, end: number): boolean {
    const { bytes } = this;
    for (let i = 0; i < end - start; i += 1) if (bytes[offset + i] !== bytes[start + i]) return false;
    return true;
  }

  #reserve(count: number): void {
    if (this.#length + count <= this.bytes.length) return;
    const grown = Buffer.allocUnsafeSlow(Math.ceil(1.5 * (this.#length + count)));
    this.bytes.copy(grown, 0, 0, this.#length);
    this.bytes = grown;
  }
}
