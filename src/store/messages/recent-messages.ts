/**
 * The newest messages in memory: they serve readers near the head and wait here to be written. Positions are contiguous, so a
 * position is an index. A payload keeps its log buffer alive, which costs little because its neighbours are here too.
 */
import { assertInvariant } from "../../errors.js";
import { bodyBytes, type StoredMessage } from "../../state-machine/effects.js";

/** A message's memory beside its payload: the object, its view and its slot. */
export const MESSAGE_OVERHEAD_BYTES = 200;
/** Slots before the first message are given back when there are this many and they are the greater part. */
const SPARE_SLOTS_MAX = 4_096;

export class RecentMessages {
  readonly #bytesMax: number;
  /** Slots before `#head` are empty; the message of position p is at `p - #first + #head`. */
  #slots: (StoredMessage | undefined)[] = [];
  /** Parallel to `#slots`: the position of the previous message of the same topic, set by `link`; 0 for none. */
  #previous: number[] = [];
  #head = 0;
  #first: number;
  #bytes = 0;

  /** `bytesMax` counts `bodyBytes` and overhead; `lastPosition` is the position before the first message to come. */
  constructor(bytesMax: number, lastPosition: number) {
    this.#bytesMax = bytesMax;
    this.#first = lastPosition + 1;
  }

  /** Position of the oldest message here; `lastPosition + 1` when there is none. */
  get firstPosition(): number {
    return this.#first;
  }

  get lastPosition(): number {
    return this.#first + this.#slots.length - this.#head - 1;
  }

  /** Adds messages that follow `lastPosition`; gives their `bodyBytes`. */
  append(messages: readonly StoredMessage[]): number {
    const slots = this.#slots;
    let bytes = 0;
    for (let i = 0; i < messages.length; i += 1) {
      const message = messages[i];
      if (message === undefined) continue;
      slots.push(message);
      this.#previous.push(0);
      bytes += bodyBytes(message);
    }
    this.#bytes += bytes + messages.length * MESSAGE_OVERHEAD_BYTES;
    return bytes;
  }

  /** The message at a position from `firstPosition` to `lastPosition`. */
  at(position: number): StoredMessage {
    const message = this.#slots[position - this.#first + this.#head];
    assertInvariant(message !== undefined, "the position is among the recent messages");
    return message;
  }

  /** `previous` is the position of the topic's previous message, which may have been evicted. */
  link(position: number, previous: number): void {
    this.#previous[position - this.#first + this.#head] = previous;
  }

  /** Any topic may have gained older messages, so no link may say that it has none on disk. */
  linkToDisk(): void {
    this.#previous = this.#previous.map((previous) => Math.max(previous, this.#first - 1));
  }

  /**
   * Follows one topic's links back from `newest` and adds the positions above `after` to `found`. Returns the first position not
   * added, or `null` when `found` would exceed `foundMax`.
   */
  trace(newest: number, after: number, found: number[], foundMax: number): number | null {
    const lowest = Math.max(after + 1, this.#first);
    let at = newest;
    for (; at >= lowest; at = this.#previous[at - this.#first + this.#head] ?? 0) {
      if (found.length >= foundMax) return null;
      found.push(at);
    }
    return at;
  }

  /** Evicts the oldest messages beyond the byte limit, but none above `through`, which are not written yet. */
  evict(through: number): void {
    while (this.#bytes > this.#bytesMax && this.#first <= through) {
      const message = this.#slots[this.#head];
      if (message === undefined) break;
      this.#bytes -= bodyBytes(message) + MESSAGE_OVERHEAD_BYTES;
      this.#slots[this.#head] = undefined;
      this.#head += 1;
      this.#first += 1;
    }
    if (this.#head > SPARE_SLOTS_MAX && this.#head > this.#slots.length / 2) {
      this.#slots = this.#slots.slice(this.#head);
      this.#previous = this.#previous.slice(this.#head);
      this.#head = 0;
    }
  }
}
