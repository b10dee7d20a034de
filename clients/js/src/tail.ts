/**
 * A bounded buffer of a stream's newest items. Each reader has its own index into it. A reader that falls
 * behind the buffer reads from a node instead, so a slow reader never blocks the others.
 */

import { Condition } from "./condition.js";
import { positionIn, type StreamItem } from "./stream-item.js";

/** The buffer's limits: the number of items, and the total length of their payloads. */
const ITEMS_MAX = 1_000;
const CHARACTERS_MAX = 1_000_000;

/** A point in a stream: an event id, `earliest` for the start, or `live` if the node gave no id. */
export type Mark = string;

export class Tail {
  #items: StreamItem[] = [];
  /** The index of the oldest buffered item, counted from the first item ever appended. */
  #first = 0;
  #characters = 0;
  #begins: Mark;
  #ends: Mark;
  /** The event id up to which the stream is known to have no items beyond the buffered ones. */
  #quietUpTo: Mark;
  #isPresent: boolean;
  readonly #changed = new Condition();
  #isClosed = false;

  constructor(begins: Mark, items: readonly StreamItem[] = [], isPresent = false) {
    this.#begins = begins;
    this.#ends = begins;
    this.#quietUpTo = begins;
    this.#isPresent = isPresent;
    for (const item of items) this.append(this.#ends, item);
  }

  /** The event id at the end of the buffer, from which the stream resumes. */
  get ends(): Mark {
    return this.#ends;
  }

  /** Whether the buffer has caught up with the live stream. */
  get isPresent(): boolean {
    return this.#isPresent;
  }

  /** The index that the next appended item will get. */
  get end(): number {
    return this.#first + this.#items.length;
  }

  /** The stream position just before the first buffered item. */
  get begins(): Mark {
    return this.#begins;
  }

  get items(): readonly StreamItem[] {
    return this.#items;
  }

  /**
   * Returns the index of the item that follows the stream position `mark`, or `undefined` if `mark` is not in
   * the buffer.
   */
  placeAfter(mark: Mark): number | undefined {
    const index = this.#items.findLastIndex(({ id }) => id === mark);
    if (index !== -1) return this.#first + index + 1;
    return mark === this.#begins ? this.#first : undefined;
  }

  /**
   * Returns the index of the first buffered item if the buffer starts at or before `mark`, and `undefined`
   * otherwise. The caller must skip the items up to `mark`.
   */
  placeBefore(mark: Mark): number | undefined {
    return isAtOrBefore(this.#begins, mark) ? this.#first : undefined;
  }

  /**
   * Appends the item that follows the stream position `mark`, unless it is a duplicate. If `mark` is not the
   * end of the buffer, items were missed, so the buffer is reset and all readers' indexes become invalid.
   */
  append(mark: Mark, item: StreamItem): void {
    if (item.id !== undefined && this.placeAfter(item.id) !== undefined) return;
    if (mark !== this.#ends) this.#restart(mark);
    this.#items.push(item);
    this.#characters += lengthOf(item);
    this.#ends = item.id ?? this.#ends;
    this.#quietUpTo = this.#ends;
    while (this.#items.length > ITEMS_MAX || this.#characters > CHARACTERS_MAX) this.#dropFirst();
    this.#changed.notify();
  }

  /** Records a heartbeat: the stream has no items between `mark` and the newest event id, `upTo`. */
  recordIdle(mark: Mark, upTo: Mark): void {
    if (mark !== this.#ends) return;
    this.#isPresent = true;
    if (positionIn(upTo) > positionIn(mark)) this.#quietUpTo = upTo;
  }

  endsAfter(id: Mark): boolean {
    return positionIn(this.#ends) > positionIn(id);
  }

  /**
   * Returns whether the stream is known to have no items between the end of the buffer and `mark`. `live`
   * stands for the newest position.
   */
  isQuietAfter(mark: Mark): boolean {
    return mark === "live" ? this.#isPresent : positionIn(mark) <= positionIn(this.#quietUpTo);
  }

  /**
   * Waits for the item at index `place`. Returns `undefined` if the item was evicted, `signal` is aborted or
   * the buffer is closed.
   */
  async at(place: number, signal: AbortSignal): Promise<StreamItem | undefined> {
    while (place === this.end && !signal.aborted && !this.#isClosed) await this.#changed.wait(signal);
    return signal.aborted ? undefined : this.#items[place - this.#first];
  }

  /** Closes the buffer and wakes the waiting readers. */
  close(): void {
    this.#isClosed = true;
    this.#changed.notify();
  }

  #restart(begins: Mark): void {
    // Skip one index, so that readers waiting at the end of the old buffer are invalidated too.
    this.#first = this.end + 1;
    this.#items = [];
    this.#characters = 0;
    this.#begins = begins;
  }

  #dropFirst(): void {
    const item = this.#items.shift();
    if (item === undefined) return;
    this.#first += 1;
    this.#characters -= lengthOf(item);
    this.#begins = item.id ?? this.#begins;
  }
}

/**
 * Returns whether event id `one` is at or before `other`. Returns false if the ids differ in anything but
 * their position, because ids from before and after a restore are not comparable.
 */
export function isAtOrBefore(one: Mark, other: Mark): boolean {
  const restOf = (mark: Mark): string => mark.replace(/^\d+/, "");
  return restOf(one) === restOf(other) && positionIn(one) <= positionIn(other);
}

function lengthOf(item: StreamItem): number {
  if (item.kind !== "message") return 0;
  return (item.record.payload ?? item.record.payloadBase64 ?? "").length;
}
