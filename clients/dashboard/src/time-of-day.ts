/** Times of day in the browser's time zone. */

/** Hours, minutes and seconds of the day. */
export function formatClock(date: Date): string {
  return date.toLocaleTimeString("en-GB");
}

/** The same with milliseconds: messages come close together. */
export function formatTime(date: Date): string {
  return `${formatClock(date)}.${String(date.getMilliseconds()).padStart(3, "0")}`;
}
