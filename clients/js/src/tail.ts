/**
 * A bounded buffer of the newest events of a stream that browser tabs share. Each subscriber reads it at its
 * own pace. One whose next event has been evicted fetches it from a node, so a slow subscriber never blocks
 * the others.
 */

import { Condition } from "./condition.js";
import { positionIn, type StreamItem } from "./stream-item.js";

/**
 * How many recent events of a shared stream each browser tab buffers. `CHARACTERS_MAX` limits the total
 * length of their payloads.
 */
const ITEMS_MAX = 1_000;
const CHARACTERS_MAX = 1_000_000;

/**
 * A position in a subscription's stream, normally an SSE event id. It is "earliest" before the first stored
 * message, and "live" for the current end if the node has not sent its id.
 */
export type Mark = string;

export class Tail {
  #items: StreamItem[] = [];
  /** The index of the oldest buffered item, counted from the first item ever appended. */
  #first = 0;
  #characters = 0;
  #begins: Mark;
  #ends: Mark;
  /**
   * The buffer is known to be up to date as of this event id. Heartbeats advance it past the newest buffered
   * event, by confirming that no others followed.
   */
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

  /**
   * The id of the newest event added to the buffer. A browser tab that takes over the shared connection
   * resumes from it.
   */
  get ends(): Mark {
    return this.#ends;
  }

  /**
   * Whether this buffer is receiving messages as they are published, as opposed to still replaying older
   * ones.
   */
  get isPresent(): boolean {
    return this.#isPresent;
  }

  /** The index that the next appended item will get. */
  get end(): number {
    return this.#first + this.#items.length;
  }

  /** The event id that immediately precedes the oldest event in the buffer. */
  get begins(): Mark {
    return this.#begins;
  }

  get items(): readonly StreamItem[] {
    return this.#items;
  }

  /**
   * Returns the buffer index at which to continue reading after the event id `mark`, or `undefined` if the
   * buffer does not cover that id.
   */
  placeAfter(mark: Mark): number | undefined {
    const index = this.#items.findLastIndex(({ id }) => id === mark);
    if (index !== -1) return this.#first + index + 1;
    return mark === this.#begins ? this.#first : undefined;
  }

  /**
   * Finds where to start reading for an event id (`mark`) that need not match any buffered event. Returns the
   * index of the oldest buffered event, so the caller must skip those up to `mark`. Returns `undefined` if
   * the buffer does not reach back to `mark`.
   */
  placeBefore(mark: Mark): number | undefined {
    return isAtOrBefore(this.#begins, mark) ? this.#first : undefined;
  }

  /**
   * Adds an event to the buffer, unless it is already there. `mark` is the id of the event before it in the
   * stream. If that is not the newest buffered event, some were missed. The buffer is then emptied first,
   * which invalidates its readers' indexes.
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

  /**
   * Records a heartbeat, which says that no event followed the event id `mark`, up to the node's newest id
   * `upTo`. If `mark` is the newest buffered event, this proves that the buffer is up to date.
   */
  recordIdle(mark: Mark, upTo: Mark): void {
    if (mark !== this.#ends) return;
    this.#isPresent = true;
    if (positionIn(upTo) > positionIn(mark)) this.#quietUpTo = upTo;
  }

  endsAfter(id: Mark): boolean {
    return positionIn(this.#ends) > positionIn(id);
  }

  /**
   * Returns whether this buffer is known to be up to date as of the event id `mark`. For "live", returns
   * whether it has caught up with newly published messages.
   */
  isQuietAfter(mark: Mark): boolean {
    return mark === "live" ? this.#isPresent : positionIn(mark) <= positionIn(this.#quietUpTo);
  }

  /**
   * Returns the buffered event at index `place`, waiting for it if it has not arrived yet. Returns
   * `undefined` if it has been evicted, `signal` is aborted, or the buffer is closed before it arrives.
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
    // Events were missed, so every subscriber's index into this buffer must become invalid. Add 1, because an
    // up-to-date subscriber is waiting for the index `end`.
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
 * Returns whether event id `one` is at or before `other`, by comparing their leading sequence numbers.
 * Returns false if the rest of the ids differs, because ids from before and after a restore from backup are
 * not comparable.
 */
export function isAtOrBefore(one: Mark, other: Mark): boolean {
  const restOf = (mark: Mark): string => mark.replace(/^\d+/, "");
  return restOf(one) === restOf(other) && positionIn(one) <= positionIn(other);
}

function lengthOf(item: StreamItem): number {
  if (item.kind !== "message") return 0;
  return (item.record.payload ?? item.record.payloadBase64 ?? "").length;
}
