/**
 * Parses the timestamps that devices send. Alarms use this in the state machine, so a change to its results
 * requires a new cluster version.
 */

/**
 * The earliest accepted timestamp, in 1973. An earlier value is a device's uptime, or comes from a clock that
 * was never set.
 */
export const EARLIEST_MS = 1e11;
/**
 * Matches a date and time as in RFC 3339. The seconds, the time of day and the offset are optional, and the
 * offset formats of ISO 8601 and strftime are accepted too.
 */
const WRITTEN = /^\d{4}-\d\d-\d\d(?:[T ]\d\d:\d\d(?::\d\d(?:[.,]\d+)?)? ?(?:Z|UTC|[+-]\d\d(?::?\d\d)?)?)?$/i;
const NUMERIC = /^\d+(?:\.\d+)?(?:e\+?\d+)?$/i;

/** The number of days before each month in a year that is not a leap year, followed by the year's length. */
const DAYS_BEFORE_MONTH = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365];
const DAY_MS = 86_400_000;

/**
 * Returns a Unix or RFC 3339 timestamp in milliseconds since 1970, or `null` if it is invalid. `toUtc`
 * converts a time without a UTC offset, which by default is taken as UTC.
 */
export function parseDeviceTime(text: string, toUtc = (localMs: number): number => localMs): number | null {
  return text[4] !== "-" && NUMERIC.test(text)
    ? fromUnixTime(Number(text))
    : unlessEarly(parseDate(text, toUtc));
}

/** Returns what `parseDeviceTime` does for the digits of `number`. */
export function fromUnixTime(number: number): number | null {
  return unlessEarly(msOf(number));
}

function unlessEarly(timeMs: number | null): number | null {
  return timeMs !== null && timeMs >= EARLIEST_MS ? timeMs : null;
}

/** Parses a date and time. It reads the digits by position, which is much faster than capturing groups. */
function parseDate(text: string, toUtc: (localMs: number) => number): number | null {
  if (!WRITTEN.test(text)) return null;
  const dayMs = startOfDay(100 * pairAt(text, 0) + pairAt(text, 2), pairAt(text, 5), pairAt(text, 8));
  const hasSeconds = text[16] === ":";
  const hour = pairAt(text, 11);
  const minute = pairAt(text, 14);
  const second = hasSeconds ? pairAt(text, 17) : 0;
  if (Number.isNaN(dayMs) || hour > 23 || minute > 59 || second > 60) return null;
  let localMs = dayMs + 1_000 * (60 * (60 * hour + minute) + second);
  let at = hasSeconds ? 19 : 16;
  if (text[at] === "." || text[at] === ",") {
    at += 1;
    for (let unitMs = 100; isDigitAt(text, at); at += 1) {
      localMs += unitMs * (text.charCodeAt(at) - 48);
      unitMs = Math.floor(unitMs / 10);
    }
  }
  if (text[at] === " ") at += 1;
  return at >= text.length ? toUtc(localMs) : localMs - offsetAt(text, at);
}

/** Returns the UTC offset in milliseconds that begins at the index `at`, such as `Z` or `+05:30`. */
function offsetAt(text: string, at: number): number {
  if (text[at] !== "+" && text[at] !== "-") return 0;
  const minutes = 60 * pairAt(text, at + 1) + pairAt(text, at + (text[at + 3] === ":" ? 4 : 3));
  return (text[at] === "-" ? -60_000 : 60_000) * minutes;
}

/** Returns midnight UTC of a date, or NaN if there is no such date since 1970. */
function startOfDay(year: number, month: number, day: number): number {
  const days = daysBefore(year, month) + day - 1;
  return year >= 1970 && day >= 1 && days < daysBefore(year, month + 1) ? days * DAY_MS : Number.NaN;
}

/** Returns the number of days from 1970 to the start of a month. Month 13 stands for the end of the year. */
function daysBefore(year: number, month: number): number {
  const leapDays = leapYearsThrough(month > 2 ? year : year - 1) - leapYearsThrough(1969);
  return 365 * (year - 1970) + leapDays + (DAYS_BEFORE_MONTH[month - 1] ?? Number.NaN);
}

function leapYearsThrough(year: number): number {
  return Math.floor(year / 4) - Math.floor(year / 100) + Math.floor(year / 400);
}

/** Returns the two-digit number at the index `at`, or 0 if the text ends before it. */
function pairAt(text: string, at: number): number {
  return at < text.length ? 10 * (text.charCodeAt(at) - 48) + text.charCodeAt(at + 1) - 48 : 0;
}

function isDigitAt(text: string, at: number): boolean {
  return at < text.length && text.charCodeAt(at) >= 48 && text.charCodeAt(at) <= 57;
}

/**
 * Converts a Unix time in seconds, milliseconds, microseconds or nanoseconds to milliseconds. The magnitude
 * identifies the unit for dates from 1973 to the year 5000.
 */
function msOf(number: number): number | null {
  if (number < EARLIEST_MS) return Math.round(1_000 * number);
  for (let perMs = 1; perMs <= 1e6; perMs *= 1_000)
    if (number < 1_000 * EARLIEST_MS * perMs) return Math.floor(number / perMs);
  return null;
}
