/**
 * Pure functions for a chart's fixed period, in the calendar of the browser's time zone. The URL has it as
 * `2025`, `2025-03`, `2025-03-14`, a first and last day joined by `..`, or two UTC times joined by `..`.
 */
import { formatClock } from "./time-of-day.ts";

/** A stretch of time that includes `sinceMs` and excludes `endMs`. */
export interface Span {
  readonly sinceMs: number;
  readonly endMs: number;
}

export const CALENDAR_UNITS = ["day", "month", "year"] as const;
export type CalendarUnit = (typeof CALENDAR_UNITS)[number];
export const calendarUnitNamed = (name?: string): CalendarUnit | undefined =>
  CALENDAR_UNITS.find((unit) => unit === name);

/** The years that a period may lie in. A node has no readings from before 1970. */
export const YEARS = { min: 1970, max: 2199 } as const;

const MINUTE_MS = 60_000;
const HOUR_MS = 3_600_000;
export const DAY_MS = 86_400_000;
const DATE_LENGTHS = { year: 4, month: 7, day: 10 } as const;

/** Returns the day, month or year that contains `atMs`, or the one that is `offset` of them later. */
export function calendarSpan(atMs: number, unit: CalendarUnit, offset = 0): Span {
  const date = new Date(atMs);
  const startOf = (nth: number): number => {
    if (unit === "year") return new Date(date.getFullYear() + nth, 0).getTime();
    if (unit === "month") return new Date(date.getFullYear(), date.getMonth() + nth).getTime();
    return new Date(date.getFullYear(), date.getMonth(), date.getDate() + nth).getTime();
  };
  return { sinceMs: startOf(offset), endMs: startOf(offset + 1) };
}

/** The `step` of a series for each calendar unit, and the nominal length that the node reports for it. */
export const CALENDAR_STEPS = {
  day: { step: "1d", ms: DAY_MS },
  month: { step: "1mo", ms: 30 * DAY_MS },
  year: { step: "1y", ms: 365 * DAY_MS },
} as const;

/**
 * Returns the time that a series' point covers, which for a day, month or year is not its nominal `stepMs`.
 * A point at either end of a fixed `period` covers only its part of that period.
 */
export function stepSpan(time: number, stepMs: number, period?: Span): Span {
  const unit = CALENDAR_UNITS.find((name) => CALENDAR_STEPS[name].ms === stepMs);
  const whole = unit && calendarSpan(time, unit);
  const endMs = whole?.sinceMs === time ? whole.endMs : time + stepMs;
  return { sinceMs: Math.max(time, period?.sinceMs ?? time), endMs: Math.min(endMs, period?.endMs ?? endMs) };
}

/** Returns whether a span consists of whole days, months or years. */
export function isWhole({ sinceMs, endMs }: Span, unit: CalendarUnit): boolean {
  return [sinceMs, endMs].every((atMs) => calendarSpan(atMs, unit).sinceMs === atMs);
}

/** Returns the unit of a span that is exactly one day, month or year. */
export function calendarUnitOf(span: Span): CalendarUnit | undefined {
  return CALENDAR_UNITS.find(
    (unit) => isWhole(span, unit) && calendarSpan(span.sinceMs, unit).endMs === span.endMs,
  );
}

/** Formats a local date as `YYYY-MM-DD`. */
export function isoDate(atMs: number): string {
  const date = new Date(atMs);
  return [date.getFullYear(), date.getMonth() + 1, date.getDate()]
    .map((part) => String(part).padStart(2, "0"))
    .join("-");
}

/** Parses one side of a period. A date lasts for its day, month or year, and a time has no length. */
function parseBound(text: string): Span | undefined {
  const [year = 0, month = 1, day = 1] = text.split("-").map(Number);
  if (!(year >= YEARS.min && year <= YEARS.max)) return undefined;
  if (/^\d{4}-\d\d-\d\dT/.test(text)) return { sinceMs: Date.parse(text), endMs: Date.parse(text) };
  const unit = CALENDAR_UNITS.find((name) => DATE_LENGTHS[name] === text.length);
  const atMs = new Date(year, month - 1, day).getTime();
  return unit !== undefined && isoDate(atMs).startsWith(text) ? calendarSpan(atMs, unit) : undefined;
}

/** Parses a period from the URL. Returns `undefined` for any other text, including ranges such as `24h`. */
export function parsePeriod(text: string): Span | undefined {
  const [first = "", last = first, ...more] = text.split("..");
  const sinceMs = parseBound(first)?.sinceMs ?? Number.NaN;
  const endMs = parseBound(last)?.endMs ?? Number.NaN;
  return more.length === 0 && sinceMs < endMs ? { sinceMs, endMs } : undefined;
}

/** Writes a span in the form that `parsePeriod` reads. */
export function periodText(span: Span): string {
  const { sinceMs, endMs } = span;
  const unit = calendarUnitOf(span);
  if (unit !== undefined) return isoDate(sinceMs).slice(0, DATE_LENGTHS[unit]);
  if (isWhole(span, "day")) return `${isoDate(sinceMs)}..${isoDate(endMs - 1)}`;
  return [sinceMs, endMs].map((atMs) => new Date(atMs).toISOString().replace(".000", "")).join("..");
}

/** Describes a period for people, as in "March 2025". */
export function periodTitle(span: Span): string {
  const { sinceMs, endMs } = span;
  const format = (options: Intl.DateTimeFormatOptions): Intl.DateTimeFormat =>
    new Intl.DateTimeFormat("en-GB", { year: "numeric", ...options });
  if (isWhole(span, "year")) return format({}).formatRange(sinceMs, endMs - 1);
  if (isWhole(span, "month")) return format({ month: "long" }).formatRange(sinceMs, endMs - 1);
  const days = format({ month: "short", day: "numeric" });
  if (isWhole(span, "day")) return days.formatRange(sinceMs, endMs - 1);
  const clock = (atMs: number): string => formatClock(new Date(atMs)).replace(/:00$/, "");
  const lastDay = isoDate(sinceMs) === isoDate(endMs) ? "" : `${days.format(endMs)} `;
  return `${days.format(sinceMs)} ${clock(sinceMs)} – ${lastDay}${clock(endMs)}`;
}

/**
 * Moves a period by `count` days, months or years. Whole months stay whole months. Any other period keeps its
 * number of days and its times of day, and starts on the last day of a month that is too short.
 */
export function shiftPeriod(span: Span, unit: CalendarUnit, count: number): Span {
  const months = unit === "year" ? 12 * count : count;
  const shiftWhole = (by: CalendarUnit, offset: number): Span => ({
    sinceMs: calendarSpan(span.sinceMs, by, offset).sinceMs,
    endMs: calendarSpan(span.endMs, by, offset).sinceMs,
  });
  if (unit !== "day" && isWhole(span, "month")) return shiftWhole("month", months);
  const days = unit === "day" ? count : daysInMonths(span.sinceMs, months);
  if (isWhole(span, "day")) return shiftWhole("day", days);
  const shift = (atMs: number): number => new Date(atMs).setDate(new Date(atMs).getDate() + days);
  const sinceMs = shift(span.sinceMs);
  const endMs = shift(span.endMs);
  // A clock change can put the end of a short period before its start. The period then keeps its length.
  return { sinceMs, endMs: endMs > sinceMs ? endMs : sinceMs + span.endMs - span.sinceMs };
}

/** Returns the number of days from `atMs` to the same date `months` later, or to that month's last day. */
function daysInMonths(atMs: number, months: number): number {
  const target = new Date(calendarSpan(atMs, "month", months).endMs - DAY_MS / 2);
  target.setDate(Math.min(target.getDate(), new Date(atMs).getDate()));
  return (Date.parse(isoDate(target.getTime())) - Date.parse(isoDate(atMs))) / DAY_MS;
}

/** Rounds a dragged selection to whole days, hours, minutes or seconds, depending on its length. */
export function roundPeriod({ sinceMs, endMs }: Span): Span {
  const unitMs = [DAY_MS, HOUR_MS, MINUTE_MS].find((ms) => endMs - sinceMs >= 2.5 * ms) ?? 1_000;
  const round = (atMs: number): number => {
    const midnightMs = calendarSpan(atMs + unitMs / 2, "day").sinceMs;
    return unitMs === DAY_MS ? midnightMs : midnightMs + unitMs * Math.round((atMs - midnightMs) / unitMs);
  };
  return { sinceMs: round(sinceMs), endMs: Math.max(round(endMs), round(sinceMs) + unitMs) };
}
