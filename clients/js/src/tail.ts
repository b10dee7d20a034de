/**
 * A bounded buffer of the newest events from an SSE connection that browser tabs share. Each subscriber reads
 * the buffer at its own pace. Old events are evicted even if unread, so that a slow subscriber never blocks
 * the others. That subscriber then refetches them from a node.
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
 * A point in a subscription's sequence of events, normally an SSE event id. There are two special values.
 * "earliest" is before the first stored message. "live" is after the newest message, and is used until that
 * point's id is known.
 */
export type Mark = string;

export class Tail {
  #items: StreamItem[] = [];
  /**
   * The index of the oldest event still in the buffer. Events keep their index when older ones are evicted,
   * so this number only grows.
   */
  #first = 0;
  #characters = 0;
  #begins: Mark;
  #ends: Mark;
  /**
   * The event id up to which the subscription is known to have no events newer than those in the buffer. It
   * is the id of the newest buffered event, or a later id that the node reported in a heartbeat.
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
   * Whether the connection that fills this event buffer has caught up with newly published messages. It is
   * false while that connection may still be replaying past messages.
   */
  get isPresent(): boolean {
    return this.#isPresent;
  }

  /** The index just past the newest event in the buffer, which the next event will get. */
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
   * Returns the index of the oldest buffered event, provided that the buffer reaches back to the event id
   * `mark`. Otherwise returns `undefined`. This lets a subscriber resume from an id that no buffered event
   * has, by reading from that index and skipping events up to `mark`.
   */
  placeBefore(mark: Mark): number | undefined {
    return isAtOrBefore(this.#begins, mark) ? this.#first : undefined;
  }

  /**
   * Adds the event `item` to the buffer, unless it is already there. `mark` is the id of the preceding event,
   * which should be the newest one in the buffer. If it is not, events were missed. The buffer is then
   * cleared first, so that subscribers refetch those events instead of skipping them.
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
   * Records an SSE heartbeat. `mark` is the id of the connection's last event, and the node has checked up to
   * the id `upTo` without finding another. If the buffer also ends at `mark`, it is therefore up to date.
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
   * Returns whether the connection that fills this event buffer has progressed at least to the event id
   * `mark`. If `mark` is "live", returns whether it has caught up with newly published messages.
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
    // This buffer missed some events, so its subscribers must refetch them from a node. A subscriber does so
    // when its next index is below `#first`. That index can be as high as `end`, hence the + 1.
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
 * Returns whether the event id `one` is at or before `other`. An id is a sequence number plus a suffix, which
 * changes when the cluster is restored from a backup. Ids with different suffixes cannot be ordered, so the
 * result is then false.
 */
export function isAtOrBefore(one: Mark, other: Mark): boolean {
  const restOf = (mark: Mark): string => mark.replace(/^\d+/, "");
  return restOf(one) === restOf(other) && positionIn(one) <= positionIn(other);
}

function lengthOf(item: StreamItem): number {
  if (item.kind !== "message") return 0;
  return (item.record.payload ?? item.record.payloadBase64 ?? "").length;
}
