/**
 * Chooses where a page of a summary ends. A chart has to read the messages of a page that crosses the
 * boundary of a time bucket, so pages end where buckets are likely to. The functions are pure.
 */
import { firstIndex } from "../../../common/search.ts";
import { DAY_MS } from "../../../common/units.ts";

const HOUR_MS = 3_600_000;
/** The UTC offsets in use that are not whole hours. A zone that is missing here only has slower charts. */
const FRACTIONAL_OFFSET_HOURS = [-9.5, -3.5, -2.5, 3.5, 4.5, 5.5, 5.75, 6.5, 8.75, 9.5, 10.5, 12.75, 13.75];
/** The times of a UTC day at which it is midnight in some time zone, in ascending order. */
const MIDNIGHTS_MS = [...Array(24).keys(), ...FRACTIONAL_OFFSET_HOURS]
  .map((offset) => ((24 - offset) % 24) * HOUR_MS)
  .sort((a, b) => a - b);
/**
 * Pages end at each zone's midnight only if the longest page would span at most this time, which means about
 * one reading a minute or more. With fewer readings, so many pages would take too large a part of the disk.
 */
const DENSE_SPAN_MS_MAX = 3.5 * HOUR_MS;
/**
 * The intervals to which the end of a page is aligned, from a day down to a second, in order of preference.
 */
const ROUND_MS = [86_400, 43_200, 21_600, 10_800, 3_600, 1_800, 900, 300, 60, 30, 10, 5, 1].map(
  (it) => 1_000 * it,
);

/**
 * Returns how many of the messages with these `times` make the next page. That is fewer than all, and at
 * least `least` unless the page ends at a midnight.
 */
export function pageLength(times: readonly number[], least: number): number {
  const firstMs = times[0] ?? 0;
  if ((times.at(-1) ?? 0) - firstMs <= DENSE_SPAN_MS_MAX && isAscending(times)) {
    const ofDayMs = firstMs % DAY_MS;
    const midnightMs = firstMs - ofDayMs + (MIDNIGHTS_MS.find((it) => it > ofDayMs) ?? DAY_MS);
    const length = firstIndex(times, (timeMs) => timeMs >= midnightMs);
    if (length < times.length) return length;
  }
  const candidates = times.slice(least - 1);
  const earliestMs = Math.min(...candidates);
  const latestMs = Math.max(...candidates);
  for (const unitMs of ROUND_MS) {
    if (Math.floor(earliestMs / unitMs) === Math.floor(latestMs / unitMs)) continue;
    const unit = Math.floor((candidates[0] ?? 0) / unitMs);
    return least - 1 + candidates.findIndex((timeMs) => Math.floor(timeMs / unitMs) !== unit);
  }
  return times.length - 1;
}

function isAscending(times: readonly number[]): boolean {
  return times.every((timeMs, at) => at === 0 || timeMs >= (times[at - 1] ?? 0));
}
