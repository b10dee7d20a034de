/**
 * Stores a fixed number of recent messages in reusable buffers outside the JavaScript heap.
 *
 * As ordinary objects, the messages would live long enough to reach V8's old generation, which is rarely
 * collected. A busy node would then accumulate garbage of several times their size.
 */

import { bodyBytes, type StoredMessage, type TopicRef } from "../../../state-machine/message.ts";
import { type Publisher, publisherBytes } from "../../../state-machine/publisher.ts";
import { encodedBytesMaxOf } from "../format/block.ts";

/**
 * The size of a page, and the minimum size of its buffer for bodies. Both put a page's buffers above the
 * allocator's mmap threshold (see startup-options.ts), so that their memory returns to the operating system
 * after a burst.
 */
export const PAGE_MESSAGES = 1_024;
const BUFFER_BYTES_MIN = 72 * 1024;
/**
 * The largest message body that is copied into a shared buffer while the message is kept in memory. Copying
 * lets the message's JavaScript object be freed, which is a worthwhile saving only for small messages.
 *
 * A larger message keeps its object. Its payload points into the buffer of its Raft log entry, so that buffer
 * stays in memory too.
 */
const COPIED_BYTES_MAX = 2_048;

/**
 * Each message in memory has a row of numbers, such as its timestamp and payload size. These constants are
 * indexes into that row. They let a caller read one number without creating a message object.
 */
export const TIMESTAMP = 0;
export const PAYLOAD_BYTES = 1;
export const BODY_BYTES = 2;
/**
 * Each message in memory has a row of numbers. This is the column that holds an upper bound on the message's
 * size on disk, as computed by `encodedBytesMaxOf`.
 */
export const ENCODED_BYTES_MAX = 3;
/**
 * The index of the field with the position of the same topic's previous message, which is 0 if there is none.
 */
export const PREVIOUS = 4;
export const QOS = 5;
/** The size that the message counts against the memory limit: its body and its publisher. */
export const HELD_BYTES = 6;
export type MessageField =
  | typeof TIMESTAMP
  | typeof PAYLOAD_BYTES
  | typeof BODY_BYTES
  | typeof ENCODED_BYTES_MAX
  | typeof PREVIOUS
  | typeof QOS
  | typeof HELD_BYTES;

/**
 * Each message in memory is stored as a row of numbers, and these constants are indexes into that row. They
 * are used only for small messages, since a large one keeps its JavaScript object. `OFFSET` holds the
 * message's sequence number within its topic, and `START` the location of its payload and properties in the
 * shared buffer.
 */
const OFFSET = 7;
const EXPIRY = 8;
const SESSION = 9;
const RETAIN = 10;
const START = 11;
const NUMBERS = 12;

const EMPTY: Buffer = Buffer.alloc(0);

export class MessagePage {
  readonly #numbers = new Float64Array(PAGE_MESSAGES * NUMBERS);
  readonly #topics = new Array<TopicRef | undefined>(PAGE_MESSAGES).fill(undefined);
  /**
   * One entry per message: the whole object of a large message, or just the content type of a small one. The
   * rest of a small message is stored in this class's other arrays and buffers.
   */
  readonly #rests = new Array<string | StoredMessage | undefined>(PAGE_MESSAGES).fill(undefined);
  readonly #publishers = new Array<Publisher | null>(PAGE_MESSAGES).fill(null);
  #bytes = EMPTY;
  /** A cached `#bytes.buffer`, because that getter is slow. */
  #memory = EMPTY.buffer;
  #used = 0;

  /**
   * Stores a message at index `slot` of this reusable buffer of recent messages. Indexes must be filled in
   * ascending order. Storing at index 0 starts over, and invalidates the previous messages.
   */
  set(slot: number, message: StoredMessage): void {
    if (slot === 0) {
      if (Math.max(BUFFER_BYTES_MIN, 2 * this.#used) < this.#bytes.length) this.#bytes = EMPTY;
      this.#used = 0;
    }
    const numbers = this.#numbers;
    const at = slot * NUMBERS;
    const { payload, properties } = message;
    const length = bodyBytes(message);
    numbers[at + TIMESTAMP] = message.timestampMs;
    numbers[at + PAYLOAD_BYTES] = payload.length;
    numbers[at + BODY_BYTES] = length;
    numbers[at + ENCODED_BYTES_MAX] = encodedBytesMaxOf(message);
    numbers[at + PREVIOUS] = 0;
    numbers[at + QOS] = message.qos;
    numbers[at + HELD_BYTES] = length + publisherBytes(message.publisher);
    this.#topics[slot] = message.topic;
    this.#rests[slot] = length > COPIED_BYTES_MAX ? message : message.contentType;
    if (length > COPIED_BYTES_MAX) return;
    const start = this.#used;
    this.#used += length;
    if (this.#used > this.#bytes.length) this.#grow(start, PAGE_MESSAGES - slot - 1);
    this.#bytes.set(payload, start);
    if (properties.length > 0) this.#bytes.set(properties, start + payload.length);
    numbers[at + OFFSET] = message.offset;
    numbers[at + EXPIRY] = message.expiresAtMs;
    numbers[at + SESSION] = message.sessionNumber;
    numbers[at + RETAIN] = message.retain ? 1 : 0;
    numbers[at + START] = start;
    this.#publishers[slot] = message.publisher;
  }

  /**
   * Returns the message at index `slot` of this buffer of recent messages. The caller supplies its stream
   * `position`. Unless `isCopy` is set, the payload and properties may be overwritten when the buffer is
   * reused.
   */
  get(slot: number, position: number, isCopy: boolean): StoredMessage {
    const rest = this.#rests[slot];
    if (typeof rest !== "string") return rest as StoredMessage;
    const start = this.field(slot, START);
    const middle = start + this.field(slot, PAYLOAD_BYTES);
    return {
      position,
      offset: this.field(slot, OFFSET),
      topic: this.topic(slot),
      timestampMs: this.field(slot, TIMESTAMP),
      payload: this.#part(start, middle, isCopy),
      contentType: rest,
      qos: this.field(slot, QOS) as StoredMessage["qos"],
      retain: this.field(slot, RETAIN) === 1,
      expiresAtMs: this.field(slot, EXPIRY),
      properties: this.#part(middle, start + this.field(slot, BODY_BYTES), isCopy),
      sessionNumber: this.field(slot, SESSION),
      publisher: this.#publishers[slot] ?? null,
    };
  }

  topic(slot: number): TopicRef {
    return this.#topics[slot] as TopicRef;
  }

  /**
   * Returns a numeric field, such as the timestamp, of the message at index `slot`.
   *
   * The value is already an integer; `Math.floor` only makes V8 represent it as one. Otherwise V8 would box
   * it as a float, and change the layout of every object that it is stored in.
   */
  field(slot: number, field: number): number {
    return Math.floor(this.#numbers[slot * NUMBERS + field] as number);
  }

  link(slot: number, previous: number): void {
    this.#numbers[slot * NUMBERS + PREVIOUS] = previous;
  }

  /**
   * Drops the references to the topic and other objects of the evicted message at index `slot`, so that they
   * can be garbage collected.
   */
  release(slot: number): void {
    this.#topics[slot] = undefined;
    this.#rests[slot] = undefined;
    this.#publishers[slot] = null;
  }

  #part(start: number, end: number, isCopy: boolean): Uint8Array {
    if (start === end) return EMPTY;
    const view = new Uint8Array(this.#memory, start, end - start);
    return isCopy ? Buffer.from(view) : view;
  }

  /**
   * Enlarges the buffer that holds this page's message bodies, and preserves its first `usedBytes`. The new
   * size allows for `remaining` more messages of the average size so far. It is at most four times the bytes
   * in use, because a few large messages say little about the rest.
   */
  #grow(usedBytes: number, remaining: number): void {
    const wanted = (1.125 * this.#used * PAGE_MESSAGES) / (PAGE_MESSAGES - remaining);
    const grown = Buffer.allocUnsafeSlow(
      Math.max(BUFFER_BYTES_MIN, Math.min(4 * this.#used, Math.ceil(wanted))),
    );
    this.#bytes.copy(grown, 0, 0, usedBytes);
    this.#bytes = grown;
    this.#memory = grown.buffer;
  }
}
