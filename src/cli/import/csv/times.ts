/** Parses the dates and times of CSV files. A date such as 03/04/2026 gets one result for each format. */
import { DAY_MS } from "../../../../common/units.ts";
import type { CsvOptions } from "../readings/options.ts";

export type TimeFormat = NonNullable<CsvOptions["time-format"]>;

/** The formats that are detected. A spreadsheet's serial dates are not, because they look like any number. */
export const DETECTED_FORMATS: readonly TimeFormat[] = ["ymd", "dmy", "mdy", "unix"];

export interface WrittenTime {
  /** Returns the date and time in milliseconds, read as UTC, or NaN if the text does not fit `format`. */
  wallMs(format: TimeFormat): number;
  /** The UTC offset, if the text has one. */
  readonly offsetMs: number | undefined;
  readonly hasClock: boolean;
}

/** The serial date of 1970-01-01 in Excel, LibreOffice and Google Sheets. */
const UNIX_EPOCH_SERIAL = 25_569;
/** The beginnings of month names in English, German, Dutch, French, Spanish, Portuguese and Italian. */
const MONTHS: readonly RegExp[] = [
  /^(?:j[aä]n|ene|gen)/i,
  /^f[eé][bv]/i,
  /^(?:m[aä]r(?!r)|mr[tz]|maart)/i,
  /^a[pbv]r/i,
  /^(?:ma[yig]|mei)/i,
  /^(?:jun|juin|giu)/i,
  /^(?:jul|juil|lug)/i,
  /^(?:aug|ago|ao[uû])/i,
  /^se[pt]/i,
  /^o[ckut]t/i,
  /^nov/i,
  /^(?:d[eé][cz]|dic)/i,
];
/** The UTC offsets, in hours, of zone abbreviations. Those with several meanings, such as CST, are absent. */
const ZONE_HOURS: Readonly<Record<string, number>> = {
  Z: 0,
  UTC: 0,
  GMT: 0,
  WET: 0,
  WEST: 1,
  CET: 1,
  MEZ: 1,
  CEST: 2,
  MESZ: 2,
  EET: 2,
  EEST: 3,
  AEST: 10,
  AEDT: 11,
  EST: -5,
  EDT: -4,
  MST: -7,
  MDT: -6,
  PST: -8,
  PDT: -7,
};
const WEEKDAY = /^(?:mon|tue|wed|thu|fri|sat|sun)[a-z]*,? | \((?:mon|tue|wed|thu|fri|sat|sun)[a-z]*\)/i;
/** Matches minutes or seconds without a leading zero, as in the `16:5:20` of an Arduino logger. */
const UNPADDED = /(?<=\d:)\d(?!\d)/g;
const DATE =
  /^(\d{1,4}|\p{L}{3,10})(?:st|nd|rd|th)?(?:[-/ 年]|\. ?)(\d\d?|\p{L}{3,10})(?:st|nd|rd|th)?(?:[-/ 月]|\. ?|, )(\d{4}|\d\d?)[.日]?(?:(?:[T_]|[-:](?=\d\d?:\d\d)|,? (?:at |[-@] )?)(.+))?$/u;
/** Matches a year-first date and time whose parts are joined as in file names, EXIF or Db2. */
const JOINED = /^(\d{4})[-:](\d\d)[-:](\d\d)[T_ -](\d\d)([-.:])(\d\d)\5(\d\d)/;
const COMPACT_DATE = /^(19[7-9]\d|20\d\d)(\d\d)(\d\d)(?:[T _:-]?(\d.*))?$/;
const CLOCK =
  /^(\d\d?)(?:[:.h]?(\d\d)(?:[:.]?(\d\d)(?:[.,](\d+))?)?)?(?: ?([ap])\.? ?m\.?| Uhr)?(?: ?([a-z+-].*))?$/i;
/** Matches the end of an interval such as `00:00 - 00:15`. */
const INTERVAL_END = /(?<=:\d\d(?: ?[AP]M)?) (?:-|–|to) \d.*$/i;

/** Parses a date with an optional time of day. For an interval, it returns the start. */
export function parseTime(cell: string): WrittenTime | null {
  const text = cell
    .replace(/\s+/g, " ")
    .replace(WEEKDAY, "")
    .replace(UNPADDED, "0$&")
    .replace(JOINED, "$1-$2-$3 $4:$6:$7")
    .replace(INTERVAL_END, "");
  if (/^\d+(?:[.,]\d+)?$/.test(text)) return numericTime(text);
  // Read "04:00-05:00" as an interval. Refuse it after an ISO date, where it could also have a UTC offset.
  const start = text.replace(/(?<=[ -]\d\d?:\d\d)[-–]\d\d?:\d\d$/, "");
  if (start !== text && /^\d{4}/.test(text)) return null;
  return calendarTime(DATE.exec(start) ?? COMPACT_DATE.exec(start));
}

/** Returns whether the cell is a date in one of the formats that are detected. */
export function isDate(cell: string): boolean {
  const time = parseTime(cell);
  return time !== null && DETECTED_FORMATS.some((format) => !Number.isNaN(time.wallMs(format)));
}

/** Returns whether the cell begins with a time of day. */
export function isClock(cell: string): boolean {
  return /^\d\d?[:h]\d\d(?::\d\d)?(?![\d:])/.test(cell.replace(UNPADDED, "0$&"));
}

/** Joins the cells of a row's time: one cell, a date and a time of day, or year, month, day and so on. */
export function timeTextOf(cells: readonly string[], columns: readonly number[]): string {
  const parts = columns.map((column) => cells[column] ?? "");
  const [date = "", clock] = parts;
  if (clock === undefined) return date;
  // A spreadsheet may add midnight to a date. In a column of its own, `00:00-00:15` is an interval.
  if (parts.length === 2)
    return `${date.replace(/[ T]0?0:00(?::00)?$/, "")} ${clock.replace(/^(\d+:\d\d)[-–]\d+:\d\d$/, "$1")}`;
  const clockParts = parts.slice(3).map((part) => part.replace(/^\d$/, "0$&"));
  return parts.slice(0, 3).join("-") + (clockParts.length > 0 ? ` ${clockParts.join(":")}` : "");
}

/** Parses a UTC offset such as `+01:00`, `GMT-5` or `CEST`. Returns NaN for any other text. */
export function parseOffset(text: string): number {
  const [, sign, hours, minutes = 0] =
    /^(?:UTC|GMT)? ?([+-])(0?\d|1[0-4])(?::?([0-5]\d))?(?: [a-z]+| ?\(.*\)|\[.*\])?$/i.exec(text) ?? [];
  if (sign === undefined) return 3_600_000 * (ZONE_HOURS[text.toUpperCase()] ?? Number.NaN);
  return (sign === "-" ? -60_000 : 60_000) * (60 * Number(hours) + Number(minutes));
}

/** Parses a time that is only a number: a date such as 20260313, a Unix time, or a serial date. */
function numericTime(text: string): WrittenTime {
  const compact = /^(?:\d\d){4,7}$/.test(text) ? calendarTime(COMPACT_DATE.exec(text)) : null;
  const [whole = "", fraction = ""] = text.split(/[.,]/);
  const wallMs = (format: TimeFormat): number => {
    if (format === "unix") return unixMs(whole, fraction);
    if (format !== "excel") return compact?.wallMs(format) ?? Number.NaN;
    // Round to seconds, because spreadsheets write only a few decimals of a day.
    const days = Number(`${whole}.${fraction}`) - UNIX_EPOCH_SERIAL;
    return whole.length === 5 ? 1_000 * Math.round(days * 86_400) : Number.NaN;
  };
  return { wallMs, offsetMs: undefined, hasClock: text.length !== 8 || fraction !== "" };
}

/**
 * Converts a Unix time in seconds, milliseconds, microseconds or nanoseconds. Only times from 1990 until
 * tomorrow are accepted, which tells the units apart, and excludes dates such as 202603131200.
 */
function unixMs(whole: string, fraction: string): number {
  const msDigits = whole.length % 3 === 0 ? 12 : 13;
  if (whole.length < 9 || whole.length > 19 || whole.length % 3 === 2) return Number.NaN;
  const timeMs = Number((whole + fraction).padEnd(msDigits, "0").slice(0, msDigits));
  return timeMs >= Date.UTC(1990, 0) && timeMs <= Date.now() + DAY_MS ? timeMs : Number.NaN;
}

function calendarTime(match: RegExpExecArray | null): WrittenTime | null {
  if (match === null) return null;
  const [, first = "", second = "", third = "", rest] = match;
  const clock = CLOCK.exec(rest ?? "0");
  if (clock === null) return null;
  const clockMs = clockMsOf(clock);
  const offsetMs = clock[6] === undefined ? undefined : parseOffset(clock[6]);
  if (Number.isNaN(clockMs) || Number.isNaN(offsetMs)) return null;
  const yearFirstMs = dateMs(first, second, third) + clockMs;
  const beginsWithYear = /^\d{4}$/.test(first);
  const wallMs = (format: TimeFormat): number => {
    if (format === "unix" || format === "excel") return Number.NaN;
    if (format === "ymd" || beginsWithYear) return yearFirstMs;
    return (format === "dmy" ? dateMs(third, second, first) : dateMs(third, first, second)) + clockMs;
  };
  return { wallMs, offsetMs, hasClock: rest !== undefined };
}

/** Returns the time since midnight, or NaN if it is invalid. 24:00 is the end of the day. */
function clockMsOf([, hours, minutes = "0", seconds = "0", fraction = "", half]: RegExpExecArray): number {
  let hour = Number(hours);
  if (Number(minutes) > 59 || Number(seconds) > 59 || (half && hour > 12)) return Number.NaN;
  if (half) hour = (hour % 12) + (half.toLowerCase() === "p" ? 12 : 0);
  const wholeSeconds = 60 * (60 * hour + Number(minutes)) + Number(seconds);
  const clockMs = 1_000 * wholeSeconds + Number(fraction.slice(0, 3).padEnd(3, "0"));
  return clockMs <= DAY_MS ? clockMs : Number.NaN;
}

function dateMs(yearText: string, monthText: string, dayText: string): number {
  if (!/^(?:1[89]|2\d)?\d\d$/.test(yearText) || dayText.length > 2) return Number.NaN;
  let year = Number(yearText);
  if (year < 100) year += year < 70 ? 2_000 : 1_900;
  const month =
    monthText.length > 2 ? MONTHS.findIndex((name) => name.test(monthText)) : Number(monthText) - 1;
  const timeMs = Date.UTC(year, month, Number(dayText));
  return new Date(timeMs).getUTCMonth() === month ? timeMs : Number.NaN;
}
