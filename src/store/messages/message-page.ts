/**
 * A run of recent messages, outside the heap. As objects they would all reach V8's old generation and die there, and a busy node
 * would hold several times their memory as garbage. A page is used again, for the same reason.
 */
import { bodyBytes, type StoredMessage, type TopicRef } from "../../state-machine/effects.js";
import { roomOf } from "./block.js";

export const PAGE_MESSAGES = 256;
/** A larger message stays an object, which costs little beside its body. Its payload keeps its log buffer alive. */
const COPIED_BYTES_MAX = 2_048;

/** The numbers of every message, which can be read without making an object of it. */
export const TIMESTAMP = 0;
export const PAYLOAD_BYTES = 1;
export const BODY_BYTES = 2;
/** See `roomOf`. */
export const ROOM = 3;
/** The position of the previous message of the same topic; 0 for none. */
export const PREVIOUS = 4;
export const QOS = 5;
export type Figure =
  | typeof TIMESTAMP
  | typeof PAYLOAD_BYTES
  | typeof BODY_BYTES
  | typeof ROOM
  | typeof PREVIOUS
  | typeof QOS;

/** The further numbers of a copied message. `START` is the place of its payload in the page's bytes, and its properties follow. */
const OFFSET = 6;
const EXPIRY = 7;
const PUBLISHER = 8;
const RETAIN = 9;
const START = 10;
const NUMBERS = 11;

const EMPTY: Buffer = Buffer.alloc(0);

export class MessagePage {
  readonly #numbers = new Float64Array(PAGE_MESSAGES * NUMBERS);
  readonly #topics = new Array<TopicRef | undefined>(PAGE_MESSAGES).fill(undefined);
  /** The content type of a copied message, or else the message. */
  readonly #rests = new Array<string | StoredMessage | undefined>(PAGE_MESSAGES).fill(undefined);
  #bytes = EMPTY;
  /** That of `#bytes`, whose getter is slow. */
  #memory = EMPTY.buffer;
  #used = 0;

  /** Slots are set in rising order. Setting the first one empties the page. */
  set(slot: number, message: StoredMessage): void {
    if (slot === 0) {
      if (2 * this.#used < this.#bytes.length) this.#bytes = EMPTY;
      this.#used = 0;
    }
    const numbers = this.#numbers;
    const at = slot * NUMBERS;
    const { payload, properties } = message;
    const length = bodyBytes(message);
    numbers[at + TIMESTAMP] = message.timestampMs;
    numbers[at + PAYLOAD_BYTES] = payload.length;
    numbers[at + BODY_BYTES] = length;
    numbers[at + ROOM] = roomOf(message);
    numbers[at + PREVIOUS] = 0;
    numbers[at + QOS] = message.qos;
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
    numbers[at + PUBLISHER] = message.publisher;
    numbers[at + RETAIN] = message.retain ? 1 : 0;
    numbers[at + START] = start;
  }

  /** Unless `isCopy`, the message's bytes change when the page is used again. */
  get(slot: number, position: number, isCopy: boolean): StoredMessage {
    const rest = this.#rests[slot];
    if (typeof rest !== "string") return rest as StoredMessage;
    const start = this.figure(slot, START);
    const middle = start + this.figure(slot, PAYLOAD_BYTES);
    return {
      position,
      offset: this.figure(slot, OFFSET),
      topic: this.topic(slot),
      timestampMs: this.figure(slot, TIMESTAMP),
      payload: this.#part(start, middle, isCopy),
      contentType: rest,
      qos: this.figure(slot, QOS) as StoredMessage["qos"],
      retain: this.figure(slot, RETAIN) === 1,
      expiresAtMs: this.figure(slot, EXPIRY),
      properties: this.#part(middle, start + this.figure(slot, BODY_BYTES), isCopy),
      publisher: this.figure(slot, PUBLISHER),
    };
  }

  topic(slot: number): TopicRef {
    return this.#topics[slot] as TopicRef;
  }

  /** All are whole numbers. Without `floor`, V8 boxes even small ones, and then changes the layout of every object that gets one. */
  figure(slot: number, figure: number): number {
    return Math.floor(this.#numbers[slot * NUMBERS + figure] as number);
  }

  link(slot: number, previous: number): void {
    this.#numbers[slot * NUMBERS + PREVIOUS] = previous;
  }

  /** Lets go of the objects of a message that is not read any more. */
  release(slot: number): void {
    this.#topics[slot] = undefined;
    this.#rests[slot] = undefined;
  }

  #part(start: number, end: number, isCopy: boolean): Uint8Array {
    if (start === end) return EMPTY;
    const view = new Uint8Array(this.#memory, start, end - start);
    return isCopy ? Buffer.from(view) : view;
  }

  /** Makes room for the remaining messages too, if they are like those so far. */
  #grow(keptBytes: number, remaining: number): void {
    const wanted = (1.125 * this.#used * PAGE_MESSAGES) / (PAGE_MESSAGES - remaining);
    const grown = Buffer.allocUnsafeSlow(Math.ceil(wanted));
    this.#bytes.copy(grown, 0, 0, keptBytes);
    this.#bytes = grown;
    this.#memory = grown.buffer;
  }
}
