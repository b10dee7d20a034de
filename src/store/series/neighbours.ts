/**
 * Collects the readings that are nearest to the period of a time series query, on one side of it. A state
 * continues from the reading before the period, and a counter needs several to recognize a glitch.
 */
import { firstIndex } from "../../../common/search.ts";
import { byTime, isGap, type SeriesReading } from "./sums.ts";

/**
 * Limits how many readings are collected from just outside a query's period. Collecting stops after
 * `readings` readings, or once their value has changed `changes` times. With `changes`, only readings with a
 * value count.
 */
export interface NeighbourLimits {
  readonly readings: number;
  readonly changes?: number;
}

export class Neighbours {
  /** The readings found so far, nearest to the period first. */
  readings: readonly SeriesReading[] = [];
  /** The time of the farthest reading that is needed, or `null` while there are too few readings. */
  farthestMs: number | null = null;
  readonly #sign: number;
  readonly #limits: NeighbourLimits;
  /** The unread messages on this side of the period, nearest last. */
  readonly #deferred: { readonly nearestMs: number; readonly read: () => Promise<unknown> }[] = [];

  constructor(side: "before" | "after", limits: NeighbourLimits) {
    this.#sign = side === "before" ? -1 : 1;
    this.#limits = limits;
  }

  add(readings: readonly SeriesReading[]): void {
    const near = readings.filter(({ timeMs }) => this.#needs(timeMs));
    if (near.length === 0) return;
    const all = near.concat(this.readings).sort((a, b) => this.#sign * byTime(a, b));
    const { readings: readingsMax, changes: changesMax } = this.#limits;
    const counted = changesMax === undefined ? all : all.filter((reading) => !isGap(reading));
    let changes = 0;
    const farthest = counted.find(({ value }, at) => {
      if (at > 0 && value !== counted[at - 1]?.value) changes += 1;
      return at + 1 === readingsMax || changes === changesMax;
    });
    this.farthestMs = farthest?.timeMs ?? null;
    const kept = farthest === undefined ? all : all.slice(0, all.indexOf(farthest) + 1);
    // A device can say for months that it has no value. Only the two ends of such a time matter.
    const isInnerGap = (at: number): boolean =>
      [at - 1, at, at + 1].every((it) => Number.isNaN(kept[it]?.value));
    this.readings = kept.length > 2 * readingsMax ? kept.filter((_, at) => !isInnerGap(at)) : kept;
  }

  /**
   * Registers messages outside the queried period, to be read only if nearer readings are not enough.
   * `nearestMs` is their time closest to the period. `read` must pass them to `add` or `defer`.
   */
  defer(nearestMs: number, read: () => Promise<unknown>): void {
    if (!this.#needs(nearestMs)) return;
    const at = firstIndex(this.#deferred, (other) => this.#sign * (other.nearestMs - nearestMs) < 0);
    this.#deferred.splice(at, 0, { nearestMs, read });
  }

  get deferredCount(): number {
    return this.#deferred.length;
  }

  /** Reads the deferred messages that may be among the nearest. */
  async complete(): Promise<void> {
    for (let next = this.#deferred.pop(); next !== undefined; next = this.#deferred.pop())
      if (this.#needs(next.nearestMs)) await next.read();
  }

  #needs(timeMs: number): boolean {
    if (this.#limits.readings === 0) return false;
    return this.farthestMs === null || this.#sign * (timeMs - this.farthestMs) <= 0;
  }
}
