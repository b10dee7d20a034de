/**
 * Follows a client's topic filters through the stream. Moving to another position looks only at the filters that
 * were added or removed in between, so the cost does not depend on how many the client has.
 */
import { firstIndex } from "../../../../common/search.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import type { FilterChange, FilterTimeline } from "../../../topics/subscriber.ts";
import { boundaries, filtersAbove, rangeAbove, type SubscriptionRange } from "./subscription-ranges.ts";

/** The subscriptions of a client. */
export interface RangeSource {
  /** Returns the client's non-shared subscriptions to one filter. */
  rangesOf(filter: string): readonly SubscriptionRange[];
  subscriptionRanges(): readonly SubscriptionRange[];
}

export class FilterCursor {
  readonly #source: RangeSource;
  readonly #session: number;
  /** The filters that apply above `#position`, apart from those in `#changed`. */
  #filters: FilterSet;
  #position: number;
  /** The filters whose subscriptions have changed since `#filters` was computed. */
  #changed = new Set<string>();
  /** The changes up to this position are forgotten. */
  #floor: number;
  /** The positions above `#floor` at which a subscription begins or ends, in ascending order. */
  #places: number[] = [];
  readonly #filtersAt = new Map<number, Set<string>>();

  /** Starts with the `filters` that apply to all messages above `position`. */
  constructor(source: RangeSource, session: number, filters: FilterSet, position: number) {
    this.#source = source;
    this.#session = session;
    this.#filters = filters;
    this.#position = position;
    this.#floor = position;
  }

  /** Records that the client's subscriptions to `filter` have changed. */
  changed(filter: string): void {
    this.#changed.add(filter);
    for (const at of boundaries(this.#source.rangesOf(filter), this.#floor)) {
      const index = this.#indexAbove(at);
      if (this.#places[index - 1] !== at) this.#places.splice(index, 0, at);
      this.#noteAt(at, filter);
    }
  }

  /** Returns the filters that apply to the message at `position + 1`. */
  above(position: number): FilterSet {
    if (position < this.#floor) this.#restartAt(position);
    const names = this.#changed;
    this.#changed = new Set();
    const [from, to] = [this.#indexAbove(this.#position), this.#indexAbove(position)];
    for (const at of this.#places.slice(Math.min(from, to), Math.max(from, to)))
      for (const name of this.#filtersAt.get(at) ?? []) names.add(name);
    const edits = Array.from(names, (it) => [it, rangeAbove(this.#source.rangesOf(it), position)] as const);
    this.#position = position;
    this.#filters = this.#filters.with(new Map(edits), this.#session);
    return this.#filters;
  }

  /**
   * Returns the filters for the messages above the position `after`, and forgets the changes before it. If the
   * client had no subscription there, the timeline starts at its next one.
   */
  timelineFrom(after: number): FilterTimeline {
    let start = after;
    let next = this.#moveTo(start);
    while (this.#filters.size === 0 && next !== undefined) {
      start = next.at;
      next = this.#moveTo(start);
    }
    return { after: start, filters: this.#filters, changes: next === undefined ? [] : [next] };
  }

  /** Moves to `position`, forgets the changes up to it, and returns the first change after it. */
  #moveTo(position: number): FilterChange | undefined {
    this.above(position);
    this.#floor = position;
    for (const at of this.#places.splice(0, this.#indexAbove(position))) this.#filtersAt.delete(at);
    return this.#changeAbove(position);
  }

  #changeAbove(position: number): FilterChange | undefined {
    const at = this.#places[this.#indexAbove(position)];
    if (at === undefined) return undefined;
    const filters = (): FilterSet => this.above(at);
    return {
      at,
      get filters() {
        return filters();
      },
      following: () => this.#changeAbove(at),
    };
  }

  /** Reads all subscriptions, as is necessary when a session resumes with a backlog. */
  #restartAt(position: number): void {
    const ranges = this.#source.subscriptionRanges();
    this.#filters = filtersAbove(ranges, position, this.#session);
    this.#position = position;
    this.#floor = position;
    this.#changed.clear();
    this.#places = boundaries(ranges, position);
    this.#filtersAt.clear();
    for (const range of ranges)
      for (const at of boundaries([range], position)) this.#noteAt(at, range.filter);
  }

  #noteAt(at: number, filter: string): void {
    this.#filtersAt.set(at, (this.#filtersAt.get(at) ?? new Set<string>()).add(filter));
  }

  #indexAbove(position: number): number {
    return firstIndex(this.#places, (at) => at > position);
  }
}
