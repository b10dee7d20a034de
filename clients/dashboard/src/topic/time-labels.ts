/** Formats dates for the axes and captions of charts. The year appears unless it is the current one. */
import { calendarUnitOf, isoDate, isWhole, periodTitle, type Span } from "../periods.ts";
import { formatClock } from "../time-of-day.ts";

const DAY_SECONDS = 86_400;

const isThisYear = (date: Date): boolean => date.getFullYear() === new Date().getFullYear();
const formatMonth = (date: Date): string => date.toLocaleDateString("en-GB", { month: "short" });
const formatDayOfYear = (date: Date): string => `${date.getDate()} ${formatMonth(date)}`;

export function formatDay(date: Date): string {
  return formatDayOfYear(date) + (isThisYear(date) ? "" : ` ${date.getFullYear()}`);
}

/** Formats a time to the second, preceded by its date unless that is the date of `knownMs`. */
export function formatSecond(atMs: number, knownMs = Date.now()): string {
  const date = new Date(atMs);
  return isoDate(atMs) === isoDate(knownMs) ? formatClock(date) : `${formatDay(date)} ${formatClock(date)}`;
}

/** Says when a value was measured, given the time that its point covers, as in "in March 2025". */
export function whenOf(span: Span): string {
  const { sinceMs, endMs } = span;
  if (endMs - sinceMs <= 1_000) return `at ${formatSecond(sinceMs)}`;
  if (calendarUnitOf(span) === "day") return `on ${formatDay(new Date(sinceMs))}`;
  if (isWhole(span, "day")) return `in ${periodTitle(span)}`;
  return `between ${formatSecond(sinceMs)} and ${formatSecond(endMs, sinceMs)}`;
}

/**
 * Returns the labels of a time axis, whose `ticks` are `step` seconds apart. If the axis leaves the current
 * year, the first label of each year has the year on a second line.
 */
export function timeLabels(ticks: readonly number[], step: number): string[] {
  const dates = ticks.map((seconds) => new Date(1_000 * seconds));
  const needsYear = !dates.every(isThisYear);
  return dates.map((date, at) => {
    const year = date.getFullYear();
    if (step >= 365 * DAY_SECONDS) return String(year);
    const hasYear = needsYear && year !== dates[at - 1]?.getFullYear();
    const clock = formatClock(date);
    if (step < DAY_SECONDS && clock !== "00:00:00")
      return (step >= 60 ? clock.slice(0, 5) : clock) + (hasYear ? `\n${formatDay(date)}` : "");
    return (
      (step >= 28 * DAY_SECONDS ? formatMonth(date) : formatDayOfYear(date)) + (hasYear ? `\n${year}` : "")
    );
  });
}
