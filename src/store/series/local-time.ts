/**
 * Converts times to and from one time zone, and parses the timestamps that devices send. This module does no
 * I/O.
 */

import { lowerBound } from "../../../common/search.ts";
import { DAY_MS } from "../../../common/units.ts";
import { parseDeviceTime } from "../../base/readings/device-time.ts";
import { beforeClockChange, occurrencesIn, offsetMs, type Zone } from "../../config/zone.ts";

const CACHED_DAYS_MAX = 20_000;
/** No zone sets its clocks back by more than this. */
const SHIFT_MS_MAX = 3 * 3_600_000;

export class LocalTime {
  /** The time zone, or `null` for UTC. */
  readonly zone: Zone | null;
  /**
   * Caches the zone's UTC offset at each UTC midnight, by day number, because each lookup takes microseconds.
   */
  readonly #offsets = new Map<number, number>();
  /** Caches the time at which the UTC offset changes, for each day number on which it does. */
  readonly #changes = new Map<number, number>();

  constructor(zone: Zone | null) {
    this.zone = zone;
  }

  offsetAt(timeMs: number): number {
    if (this.zone === null) return 0;
    const day = Math.floor(timeMs / DAY_MS);
    const offset = this.#offsetOn(this.zone, day);
    const next = this.#offsetOn(this.zone, day + 1);
    return offset === next || timeMs < this.#changeOn(this.zone, day, offset) ? offset : next;
  }

  /** Formats a time as RFC 3339, with the zone's UTC offset. */
  text(timeMs: number): string {
    const offset = this.offsetAt(timeMs);
    const local = new Date(timeMs + offset).toISOString();
    if (this.zone === null) return local;
    return local.replace(
      "Z",
      (offset < 0 ? "-" : "+") + new Date(Math.abs(offset)).toISOString().slice(11, 16),
    );
  }

  /**
   * Parses a timestamp, or returns `null` if it is invalid. If a local time occurs twice because the clocks
   * go back, the occurrence nearer to `storedMs` is used.
   */
  read(text: string, storedMs: number): number | null {
    return parseDeviceTime(text, (localMs) => this.#toUtc(localMs, storedMs));
  }

  /**
   * Returns the two UTC times that the local time `text` can mean in the hour that repeats when daylight
   * saving time ends, or `null` if it is unambiguous. `timeMs` is the result of `read` for it.
   */
  occurrencesOf(
    text: string,
    timeMs: number,
  ): { readonly firstMs: number; readonly secondMs: number } | null {
    if (this.offsetAt(timeMs - SHIFT_MS_MAX) <= this.offsetAt(timeMs + SHIFT_MS_MAX)) return null;
    const firstMs = this.read(text, timeMs - SHIFT_MS_MAX) ?? timeMs;
    const secondMs = this.read(text, timeMs + SHIFT_MS_MAX) ?? timeMs;
    return firstMs === secondMs ? null : { firstMs, secondMs };
  }

  #toUtc(localMs: number, storedMs: number): number {
    const occurrences = occurrencesIn(this, localMs);
    const first = occurrences[0] ?? beforeClockChange(this, localMs);
    const second = occurrences[1] ?? first;
    return Math.abs(storedMs - first) <= Math.abs(storedMs - second) ? first : second;
  }

  /** Returns the time on the given day at which the zone stops using `offset`, which is a whole second. */
  #changeOn(zone: Zone, day: number, offset: number): number {
    const known = this.#changes.get(day);
    if (known !== undefined) return known;
    if (this.#changes.size === CACHED_DAYS_MAX) this.#changes.clear();
    const timeOf = (second: number): number => day * DAY_MS + 1_000 * second;
    const changeMs = timeOf(
      lowerBound(DAY_MS / 1_000, (second) => offsetMs(zone, timeOf(second)) !== offset),
    );
    this.#changes.set(day, changeMs);
    return changeMs;
  }

  #offsetOn(zone: Zone, day: number): number {
    const known = this.#offsets.get(day);
    if (known !== undefined) return known;
    if (this.#offsets.size === CACHED_DAYS_MAX) this.#offsets.clear();
    const offset = offsetMs(zone, day * DAY_MS);
    this.#offsets.set(day, offset);
    return offset;
  }
}
