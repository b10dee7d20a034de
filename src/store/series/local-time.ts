/** Local times in one zone, and the times that devices write. Pure. */
import { DAY_MS } from "../../config/units.js";
import { offsetMs, type Zone } from "../../config/zone.js";

const DAYS_KEPT_MAX = 20_000;
/** In 1973. An earlier time is a device's uptime, or comes from a clock that was never set. */
const EARLIEST_MS = 1e11;
/** Also without seconds, without a time of day, and with the offsets of ISO 8601 and strftime. */
const WRITTEN =
  /^(\d{4})-(\d\d)-(\d\d)(?:[T ](\d\d):(\d\d)(?::(\d\d)(?:[.,](\d+))?)? ?(?:(Z|UTC)|([+-])(\d\d)(?::?(\d\d))?)?)?$/i;

export class LocalTime {
  /** `null` counts as UTC. */
  readonly zone: Zone | null;
  /** The offset at each midnight of UTC, because the system takes microseconds to tell one. */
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

  /** RFC 3339, with the zone's offset. */
  text(timeMs: number): string {
    const offset = this.offsetAt(timeMs);
    const local = new Date(timeMs + offset).toISOString();
    if (this.zone === null) return local;
    return local.replace(
      "Z",
      (offset < 0 ? "-" : "+") + new Date(Math.abs(offset)).toISOString().slice(11, 16),
    );
  }

  /** `null` for an unreadable time. Of a local time that comes twice, the one that is nearer to `storedMs` counts. */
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
    if (this.#offsets.size === DAYS_KEPT_MAX) this.#offsets.clear();
    const offset = offsetMs(zone, day * DAY_MS);
    this.#offsets.set(day, offset);
    return offset;
  }
}

/** From 1973 until the year 5000, the size of a number tells seconds, milliseconds, microseconds and nanoseconds apart. */
function msOf(number: number): number | null {
  if (number < EARLIEST_MS) return Math.round(1_000 * number);
  const perMs = [1, 1e3, 1e6].find((unit) => number < 1_000 * EARLIEST_MS * unit);
  return perMs === undefined ? null : Math.floor(number / perMs);
}
