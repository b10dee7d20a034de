/**
 * A bounded buffer of the newest events from an SSE connection that browser tabs share. Each subscriber reads
 * the buffer at its own pace. Old events are evicted even if unread, so that a slow subscriber never blocks
 * the others. That subscriber then refetches them from a node.
 */

import { Condition } from "../base/condition.ts";
import { isAtOrBefore, positionIn, type StreamItem } from "../streams/stream-item.ts";

/**
 * How many recent events of a shared stream each browser tab buffers. `CHARACTERS_MAX` limits the total
 * length of their payloads.
 */
const ITEMS_MAX = 1_000;
const CHARACTERS_MAX = 1_000_000;

/**
 * A point in a subscription's sequence of events:
 * - An SSE event id: just after that event.
 * - "earliest": before the oldest stored message.
 * - "live": where a subscription to new messages starts, until the node reports an id for that point.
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
   * The event id up to which this buffer is known to be up to date. For example, the newest buffered event
   * has id 40, and a heartbeat then reports that no message up to 90 matched the subscription. This is then
   * 90.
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

  /**
   * The event id after which this buffer's contents start. A subscriber that has read up to this id can
   * continue with the oldest buffered event, and miss nothing.
   */
  get begins(): Mark {
    return this.#begins;
  }

  get items(): readonly StreamItem[] {
    return this.#items;
  }

  /**
   * Returns the buffer index at which to continue reading after the event whose id is `mark`. Returns
   * `undefined` if the buffer does not know that id. It knows the ids of the events that it holds, and the id
   * after which it starts.
   */
  placeAfter(mark: Mark): number | undefined {
    const index = this.#items.findLastIndex(({ id }) => id === mark);
    if (index !== -1) return this.#first + index + 1;
    return mark === this.#begins ? this.#first : undefined;
  }

  /**
   * Returns the index of the oldest buffered event, for a subscriber that wants to resume after the event id
   * `mark`. The subscriber must itself skip the events up to `mark`. Returns `undefined` if the buffer does
   * not reach back that far, so that events could be missed.
   */
  placeBefore(mark: Mark): number | undefined {
    return isAtOrBefore(this.#begins, mark) ? this.#first : undefined;
  }

  /**
   * Adds the event `item` to the buffer, unless it is already there.
   *
   * `mark` is the id of the event that came before `item` on the connection. If the buffer ends with a
   * different id, this browser tab has missed events. The buffer is then emptied first, which makes its
   * subscribers fetch the missing events from a node.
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
   * Records an SSE heartbeat, which says that the subscription has no events after the id `mark`, up to the
   * id `upTo`. The buffer then counts as up to date as far as `upTo`. The heartbeat is ignored if the
   * buffer's newest event is not `mark`, because the buffer may have missed events.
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
   * Returns whether the SSE connection that fills this buffer has delivered every event up to the id `mark`.
   * If `mark` is "live", returns whether the connection has finished replaying past messages.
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
    // This buffer has missed events and is starting over. Skip one index, so that even a subscriber waiting
    // at `end` sees its next event as evicted. Every subscriber then fetches the missed events from a node.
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

function lengthOf(item: StreamItem): number {
  if (item.kind !== "message") return 0;
  return (item.record.payload ?? item.record.payloadBase64 ?? "").length;
}
