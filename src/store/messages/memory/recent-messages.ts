/**
 * Buffers the newest messages in memory, for readers near the head of the stream and until they are written
 * to disk. Positions are contiguous, so a position maps directly to a slot.
 */
import { assertInvariant } from "../../../base/errors.ts";
import { bodyBytes, type StoredMessage, type TopicRef } from "../../../state-machine/message.ts";
import { HELD_BYTES, type MessageField, MessagePage, PAGE_MESSAGES, PREVIOUS } from "./message-page.ts";

/**
 * The maximum memory that a buffered message uses in addition to its payload and properties. It covers the
 * message's JavaScript object, the typed array for its payload, and its entry in the buffer of recent
 * messages.
 */
export const MESSAGE_OVERHEAD_BYTES = 200;
/**
 * The maximum number of empty `MessagePage` buffers kept for reuse. Many become empty at once when their
 * messages have been written to disk. This is enough to keep all that one write frees.
 */
const SPARE_PAGES_MAX = 32;
const IDLE_BYTES_MAX = 1024 * 1024;

export class RecentMessages {
  readonly #bytesMax: number;
  readonly #pages: MessagePage[] = [];
  readonly #spare: MessagePage[] = [];
  /**
   * The stream position at which the first page in `#pages` begins. Each page holds the same number of
   * consecutive messages, so `position - #base` tells where a message is stored.
   */
  #base: number;
  #first: number;
  #last: number;
  #bytes = 0;
  #sweptAt = -1;

  /**
   * Creates an empty buffer of recent messages, whose first message will have the position
   * `lastPosition + 1`. `bytesMax` limits the memory for payloads, properties and publishers, plus a fixed overhead per
   * message.
   */
  constructor(bytesMax: number, lastPosition: number) {
    this.#bytesMax = bytesMax;
    this.#base = lastPosition + 1;
    this.#first = lastPosition + 1;
    this.#last = lastPosition;
  }

  /** The position of the oldest message in memory, or `lastPosition + 1` if there is none. */
  get firstPosition(): number {
    return this.#first;
  }

  get lastPosition(): number {
    return this.#last;
  }

  /** Adds messages that follow `lastPosition`, and returns the sum of their `bodyBytes`. */
  append(messages: readonly StoredMessage[]): number {
    let bytes = 0;
    for (const message of messages) {
      this.#last += 1;
      const slot = this.#slotOf(this.#last);
      if (slot === 0) this.#pages.push(this.#spare.pop() ?? new MessagePage());
      const page = this.#pageOf(this.#last);
      page.set(slot, message);
      this.#bytes += page.field(slot, HELD_BYTES) + MESSAGE_OVERHEAD_BYTES;
      bytes += bodyBytes(message);
    }
    return bytes;
  }

  /** Returns the message at a position, which must be between `firstPosition` and `lastPosition`. */
  at(position: number): StoredMessage {
    return this.#pageOf(position).get(this.#slotOf(position), position, true);
  }

  /** Like `at`, without a copy: the caller must not keep the message's bytes. */
  peek(position: number): StoredMessage {
    return this.#pageOf(position).get(this.#slotOf(position), position, false);
  }

  topicAt(position: number): TopicRef {
    return this.#pageOf(position).topic(this.#slotOf(position));
  }

  fieldAt(position: number, field: MessageField): number {
    return this.#pageOf(position).field(this.#slotOf(position), field);
  }

  /**
   * Links the message at `position` to the position of its topic's previous message, which may have been
   * evicted.
   */
  link(position: number, previous: number): void {
    this.#pageOf(position).link(this.#slotOf(position), previous);
  }

  /**
   * Makes readers find the messages that a repair has just restored on disk.
   *
   * Each message in memory points to its topic's previous message, and readers skip everything in between. If
   * 900 points to 100, a restored message 500 would be missed. This method changes such pointers so that
   * nothing on disk is skipped.
   */
  linkToDisk(): void {
    for (let at = this.#first; at <= this.#last; at += 1)
      this.link(at, Math.max(this.fieldAt(at, PREVIOUS), this.#first - 1));
  }

  /**
   * Collects into `found` the positions above `after` of one topic's messages in memory. It starts at the
   * position `newest`, and follows each message's link to the topic's previous message.
   *
   * Returns the older position at which it stopped, or `null` if `found` would exceed `foundMax` entries.
   */
  trace(newest: number, after: number, found: number[], foundMax: number): number | null {
    const lowest = Math.max(after + 1, this.#first);
    let at = newest;
    for (; at >= lowest; at = this.fieldAt(at, PREVIOUS)) {
      if (found.length >= foundMax) return null;
      found.push(at);
    }
    return at;
  }

  /**
   * Evicts the oldest messages beyond the byte limit, but none above `through`, which are not written yet.
   */
  evict(through: number, bytesMax = this.#bytesMax): void {
    while (this.#bytes > bytesMax && this.#first <= Math.min(through, this.#last)) {
      const page = this.#pageOf(this.#first);
      const slot = this.#slotOf(this.#first);
      this.#bytes -= page.field(slot, HELD_BYTES) + MESSAGE_OVERHEAD_BYTES;
      page.release(slot);
      this.#first += 1;
      if (slot < PAGE_MESSAGES - 1) continue;
      this.#pages.shift();
      this.#base = this.#first;
      if (this.#spare.length < SPARE_PAGES_MAX) this.#spare.push(page);
    }
  }

  /**
   * Frees memory when the node is idle. If no message has arrived since the previous call, evicts the oldest
   * messages until at most `IDLE_BYTES_MAX` remain. Messages above the position `through` are kept, because
   * they are not on disk yet.
   */
  sweep(through: number): void {
    if (this.#sweptAt === this.#last) {
      this.evict(through, Math.min(this.#bytesMax, IDLE_BYTES_MAX));
      this.#spare.length = 0;
    }
    this.#sweptAt = this.#last;
  }

  #pageOf(position: number): MessagePage {
    assertInvariant(
      position >= this.#first && position <= this.#last,
      "the position is among the recent messages",
    );
    return this.#pages[Math.floor((position - this.#base) / PAGE_MESSAGES)] as MessagePage;
  }

  #slotOf(position: number): number {
    return (position - this.#base) % PAGE_MESSAGES;
  }
}
