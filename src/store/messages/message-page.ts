/**
 * A run of recent messages, outside the heap. As objects they would all reach V8's old generation and die there, and a busy node
 * would hold several times their memory as garbage. A page is used again, for the same reason.
 */
import { bodyBytes, type StoredMessage, type TopicRef } from "../../state-machine/effects.js";

export const PAGE_MESSAGES = 256;
/** A larger message stays an object, which costs little beside its body. Its payload keeps its log buffer alive. */
const COPIED_BYTES_MAX = 512;

/** The numbers of a message. `START` is the place of its payload in the page's bytes, and its properties follow. */
const OFFSET = 0;
const TIMESTAMP = 1;
const EXPIRY = 2;
const PUBLISHER = 3;
const FLAGS = 4;
const START = 5;
const PAYLOAD_BYTES = 6;
const BODY_BYTES = 7;
const PREVIOUS = 8;
const NUMBERS = 9;

const QOS = 3;
const RETAIN = 4;
const EMPTY: Buffer = Buffer.alloc(0);

export class MessagePage {
  readonly #numbers = new Float64Array(PAGE_MESSAGES * NUMBERS);
  readonly #topics = new Array<TopicRef | undefined>(PAGE_MESSAGES).fill(undefined);
  /** The content type of a copied message, or else the message. */
  readonly #rests = new Array<string | StoredMessage | undefined>(PAGE_MESSAGES).fill(undefined);
  #bytes = EMPTY;
  #used = 0;

  /** Slots are set in rising order. Setting the first one empties the page. */
  set(slot: number, message: StoredMessage): void {
    if (slot === 0) {
      if (2 * this.#used < this.#bytes.length) this.#bytes = EMPTY;
      this.#used = 0;
    }
    const numbers = this.#numbers;
    const at = slot * NUMBERS;
    const length = bodyBytes(message);
    numbers[at + BODY_BYTES] = length;
    numbers[at + PREVIOUS] = 0;
    this.#topics[slot] = message.topic;
    this.#rests[slot] = length > COPIED_BYTES_MAX ? message : message.contentType;
    if (length > COPIED_BYTES_MAX) return;
    const { payload, properties } = message;
    const start = this.#used;
    this.#used += length;
    if (this.#used > this.#bytes.length) this.#grow(start, PAGE_MESSAGES - slot - 1);
    this.#bytes.set(payload, start);
    if (properties.length > 0) this.#bytes.set(properties, start + payload.length);
    numbers[at + OFFSET] = message.offset;
    numbers[at + TIMESTAMP] = message.timestampMs;
    numbers[at + EXPIRY] = message.expiresAtMs;
    numbers[at + PUBLISHER] = message.publisher;
    numbers[at + FLAGS] = message.qos + (message.retain ? RETAIN : 0);
    numbers[at + START] = start;
    numbers[at + PAYLOAD_BYTES] = payload.length;
  }

  /** Unless `isCopy`, the message's bytes change when the page is used again. */
  get(slot: number, position: number, isCopy: boolean): StoredMessage {
    const rest = this.#rests[slot];
    if (typeof rest !== "string") return rest as StoredMessage;
    const numbers = this.#numbers;
    const at = slot * NUMBERS;
    const start = numbers[at + START] as number;
    const flags = numbers[at + FLAGS] as number;
    const middle = start + (numbers[at + PAYLOAD_BYTES] as number);
    return {
      position,
      offset: numbers[at + OFFSET] as number,
      topic: this.topic(slot),
      timestampMs: numbers[at + TIMESTAMP] as number,
      payload: this.#part(start, middle, isCopy),
      contentType: rest,
      qos: (flags & QOS) as StoredMessage["qos"],
      retain: flags >= RETAIN,
      expiresAtMs: numbers[at + EXPIRY] as number,
      properties: this.#part(middle, start + this.bodyBytes(slot), isCopy),
      publisher: numbers[at + PUBLISHER] as number,
    };
  }

  topic(slot: number): TopicRef {
    return this.#topics[slot] as TopicRef;
  }

  bodyBytes(slot: number): number {
    return this.#numbers[slot * NUMBERS + BODY_BYTES] as number;
  }

  /** The position of the previous message of the same topic; 0 for none. */
  previous(slot: number): number {
    return this.#numbers[slot * NUMBERS + PREVIOUS] as number;
  }

  link(slot: number, previous: number): void {
    this.#numbers[slot * NUMBERS + PREVIOUS] = previous;
  }

  /** Lets go of the objects of a message that is not read any more. */
  release(slot: number): void {
    this.#topics[slot] = undefined;
    this.#rests[slot] = undefined;
  }

  #part(start: number, end: number, isCopy: boolean): Buffer {
    if (start === end) return EMPTY;
    const view = this.#bytes.subarray(start, end);
    return isCopy ? Buffer.from(view) : view;
  }

  /** Makes room for the remaining messages too, if they are like those so far. */
  #grow(keptBytes: number, remaining: number): void {
    const wanted = (1.125 * this.#used * PAGE_MESSAGES) / (PAGE_MESSAGES - remaining);
    const grown = Buffer.allocUnsafeSlow(Math.ceil(wanted));
    this.#bytes.copy(grown, 0, 0, keptBytes);
    this.#bytes = grown;
  }
}
