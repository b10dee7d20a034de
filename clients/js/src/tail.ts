/**
 * A bounded buffer of a stream's newest items. Each reader has its own place in it, and a reader that falls
 * out goes back to a node, so that no reader holds up another.
 */

import { Condition } from "./condition.js";
import { positionIn, type StreamItem } from "./stream-item.js";

/** The buffer's bounds: items, and characters of their payloads. */
const ITEMS_MAX = 1_000;
const CHARACTERS_MAX = 1_000_000;

/** A point in a stream: an event id, `earliest` for the start, or `live` if the node gave no id. */
export type Mark = string;

export class Tail {
  #items: StreamItem[] = [];
  /** The number of the first item that is kept, counted from the first one ever. */
  #first = 0;
  #characters = 0;
  #begins: Mark;
  #ends: Mark;
  /** The stream has no item between the tail's end and this mark. */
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

  /** Where the stream goes on. */
  get ends(): Mark {
    return this.#ends;
  }

  /** Whether the tail has caught up with the live stream. */
  get isPresent(): boolean {
    return this.#isPresent;
  }

  /** The place after the last item. */
  get end(): number {
    return this.#first + this.#items.length;
  }

  /** The mark before the first buffered item. */
  get begins(): Mark {
    return this.#begins;
  }

  get items(): readonly StreamItem[] {
    return this.#items;
  }

  /** The place of a reader that has read up to `mark`; `undefined` if the mark is outside the tail. */
  placeAfter(mark: Mark): number | undefined {
    const index = this.#items.findLastIndex(({ id }) => id === mark);
    if (index !== -1) return this.#first + index + 1;
    return mark === this.#begins ? this.#first : undefined;
  }

  /** The first place, if the tail begins no later than `mark`. The reader skips the items up to its mark. */
  placeBefore(mark: Mark): number | undefined {
    return isAtOrBefore(this.#begins, mark) ? this.#first : undefined;
  }

  /**
   * Adds the item that follows `mark`, unless it is a duplicate. After a hole the tail starts over, and all
   * readers lose their places.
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

  /** Records that the stream has no item between `mark` and the present, which is `upTo`. */
  rest(mark: Mark, upTo: Mark): void {
    if (mark !== this.#ends) return;
    this.#isPresent = true;
    if (positionIn(upTo) > positionIn(mark)) this.#quietUpTo = upTo;
  }

  endsAfter(id: Mark): boolean {
    return positionIn(this.#ends) > positionIn(id);
  }

  /** Whether the stream has no item between the tail's end and `mark`; `live` is the present. */
  isQuietAfter(mark: Mark): boolean {
    return mark === "live" ? this.#isPresent : positionIn(mark) <= positionIn(this.#quietUpTo);
  }

  /**
   * Waits for the item at `place`. `undefined` if it was dropped, `signal` is aborted or the tail is closed.
   */
  async at(place: number, signal: AbortSignal): Promise<StreamItem | undefined> {
    while (place === this.end && !signal.aborted && !this.#isClosed) await this.#changed.wait(signal);
    return signal.aborted ? undefined : this.#items[place - this.#first];
  }

  /** Wakes the waiting readers. */
  close(): void {
    this.#isClosed = true;
    this.#changed.notify();
  }

  #restart(begins: Mark): void {
    // Skips one place, so that readers waiting at the end lose theirs too.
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

/** Positions compare only between ids that are the same in all else: a restore begins other ids. */
export function isAtOrBefore(one: Mark, other: Mark): boolean {
  const restOf = (mark: Mark): string => mark.replace(/^\d+/, "");
  return restOf(one) === restOf(other) && positionIn(one) <= positionIn(other);
}

function lengthOf(item: StreamItem): number {
  if (item.kind !== "message") return 0;
  return (item.record.payload ?? item.record.payloadBase64 ?? "").length;
}
