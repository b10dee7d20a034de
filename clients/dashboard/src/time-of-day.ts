/** Formats times of day in the browser's time zone. */

/** Formats the time of day as `HH:MM:SS`. */
export function formatClock(date: Date): string {
  return date.toLocaleTimeString("en-GB");
}

/** Formats the time of day with milliseconds, to distinguish messages that arrive within the same second. */
export function formatTime(date: Date): string {
  return `${formatClock(date)}.${String(date.getMilliseconds()).padStart(3, "0")}`;
}
