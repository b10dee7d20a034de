/**
 * Converts times to and from one time zone, and parses the timestamps that devices send. This module does no
 * I/O.
 */
import { DAY_MS } from "../../config/units.js";
import { offsetMs, type Zone } from "../../config/zone.js";

const CACHED_DAYS_MAX = 20_000;
/**
 * The earliest accepted timestamp, in 1973. An earlier value is a device's uptime, or comes from a clock that
 * was never set.
 */
const EARLIEST_MS = 1e11;
/**
 * Matches a date and time as in RFC 3339. The seconds, the time of day and the offset are optional, and the
 * offset formats of ISO 8601 and strftime are accepted too.
 */
const WRITTEN =
  /^(\d{4})-(\d\d)-(\d\d)(?:[T ](\d\d):(\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?(?:(Z|UTC)|([+-])(\d\d)(?::?(\d\d))?)?)?$/i;

export class LocalTime {
  /** The time zone, or `null` for UTC. */
  readonly zone: Zone | null;
  /**
   * Caches the zone's UTC offset at each UTC midnight, by day number, because each lookup takes microseconds.
   */
  readonly #offsets = new Map<number, number>();

  constructor(zone: Zone | null) {
    this.zone = zone;
  }

  offsetAt(timeMs: number): number {
    if (this.zone === null) return 0;
    const day = Math.floor(timeMs / DAY_MS);
    const offset = this.#offsetOn(this.zone, day);
    return offset === this.#offsetOn(this.zone, day + 1) ? offset : offsetMs(this.zone, timeMs);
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
    const timeMs = /^\d+(?:\.\d+)?(?:e\+?\d+)?$/i.test(text)
      ? msOf(Number(text))
      : this.#written(text, storedMs);
    return timeMs !== null && timeMs >= EARLIEST_MS ? timeMs : null;
  }

  #written(text: string, storedMs: number): number | null {
    const match = WRITTEN.exec(text);
    if (match === null) return null;
    const [
      ,
      year,
      month,
      day,
      hour = 0,
      minute = 0,
      second = 0,
      fraction = "",
      utc,
      sign,
      hours,
      minutes = 0,
    ] = match;
    const dayMs = Date.UTC(Number(year), Number(month) - 1, Number(day));
    const isDay = new Date(dayMs).getUTCMonth() === Number(month) - 1 && Number(year) >= 100;
    if (!isDay || Number(hour) > 23 || Number(minute) > 59 || Number(second) > 60) return null;
    const seconds = 60 * (60 * Number(hour) + Number(minute)) + Number(second);
    const localMs = dayMs + 1_000 * seconds + Number(fraction.slice(0, 3).padEnd(3, "0"));
    if (utc !== undefined) return localMs;
    if (sign !== undefined)
      return localMs - (sign === "-" ? -60_000 : 60_000) * (60 * Number(hours) + Number(minutes));
    const before = localMs - this.offsetAt(localMs - DAY_MS);
    const after = localMs - this.offsetAt(localMs + DAY_MS);
    const isReal = (timeMs: number): boolean => timeMs + this.offsetAt(timeMs) === localMs;
    if (before === after || !isReal(after)) return before;
    return isReal(before) && Math.abs(storedMs - before) <= Math.abs(storedMs - after) ? before : after;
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

/**
 * Converts a Unix time in seconds, milliseconds, microseconds or nanoseconds to milliseconds. The magnitude
 * identifies the unit for dates from 1973 to the year 5000.
 */
function msOf(number: number): number | null {
  if (number < EARLIEST_MS) return Math.round(1_000 * number);
  const perMs = [1, 1e3, 1e6].find((unit) => number < 1_000 * EARLIEST_MS * unit);
  return perMs === undefined ? null : Math.floor(number / perMs);
}
