/**
 * Computes the occurrences of cron expressions. The results depend on this process's time zone data, so the
 * deterministic state machine must never call these functions.
 */
import { Cron } from "croner";
import { LRUCache } from "lru-cache";
import { DAY_MS } from "../../../common/units.ts";
import { JangadaError } from "../../base/errors.ts";
import { offsetMs, type Zone, zoneNamed } from "../../config/zone.ts";
import type { CronRule } from "../../state-machine/delays/commands.ts";
import { hasFixedTime } from "../../state-machine/delays/schedule-times.ts";

/** Describes the cron syntax in user-facing text. It is worded to follow "cron is". */
export const CRON_RULE =
  "minute, hour, day, month and weekday, such as 0 3 * * MON-FRI, with optional seconds before them, or a name such as @daily";

const CRON_LENGTH_MAX = 255;
/**
 * Matches the accepted forms of cron expression. It is stricter than the library, which would also accept a
 * date. `?` is allowed only in the day fields, which rejects AWS's six-field format that ends with a year.
 */
const EXPRESSION = /^(?:@[a-z]+|(?:[\d*,/-]+ ){2,3}[\w*,/?-]+ [\w*,/-]+ [\w*,/?#+-]+)$/i;
/**
 * Matches cron expressions that end with a year: Quartz's seven fields, or AWS's six fields, which are
 * recognized by a four-digit number or by the position of the `?`.
 */
const WITH_YEAR = /^(?:(?:\S+ ){6}\S+|(?:\S+ ){5}\d{4}\S*|(?:\S+ ){2}(?:\? \S+ \S+|\S+ \S+ \?) \S+)$/;
const WEEKDAYS = ["SUN", "MON", "TUE", "WED", "THU", "FRI", "SAT"] as const;
const OPTIONS = { mode: "5-or-6-parts", fixedTimeRule: "no-wildcard", sloppyRanges: true } as const;
const CACHE_ENTRIES_MAX = 4_096;

/**
 * Caches the last computed occurrence per cron rule, since a fleet's many schedules share only a few rules.
 */
const cache = new LRUCache<string, { readonly afterMs: number; readonly nextMs: number }>({
  max: CACHE_ENTRIES_MAX,
});

const invalid = (detail: string): JangadaError => new JangadaError("invalid_request", detail);

/**
 * Returns a cron rule's first occurrence after `afterMs`. Throws `invalid_request` if the expression is
 * invalid or never occurs, or if the time zone is unknown.
 */
export function nextOccurrence({ cron, zone }: CronRule, afterMs: number): number {
  const key = `${zone}\n${cron}`;
  const known = cache.get(key);
  if (known !== undefined && known.afterMs <= afterMs && afterMs < known.nextMs) return known.nextMs;
  if (cron.length > CRON_LENGTH_MAX) throw invalid(`cron has at most ${CRON_LENGTH_MAX} characters`);
  if (WITH_YEAR.test(cron))
    throw invalid(
      "cron takes no year, with which expressions of Quartz and AWS end: leave out the last field, and write weekdays as names such as MON, because those two count Sunday as 1",
    );
  if (!EXPRESSION.test(cron)) throw invalid(`cron is ${CRON_RULE}`);
  const found = zoneNamed(zone);
  const nextMs = search(cron, found.name, afterMs);
  const result = { afterMs, nextMs: Math.min(nextMs, skippedBeforeMidnight(cron, found, afterMs) ?? nextMs) };
  cache.set(key, result);
  return result.nextMs;
}

/**
 * Returns a warning if a cron expression's numeric weekdays may be off by one. The caller puts the option's
 * name before the text.
 *
 * A `?` in the day field suggests that the expression was written for Quartz or AWS, where 1 is Sunday
 * instead of Monday. It cannot be corrected automatically, because Spring also uses `?` and counts Monday as
 * 1.
 */
export function warningOfCron(cron: string): string | undefined {
  const [day, , weekday = ""] = cron.split(" ").slice(-3);
  const numbers = (weekday.match(/(?<![#/\d])\d+/g) ?? []).map(Number);
  const [first] = numbers;
  if (day !== "?" || first === undefined || numbers.some((number) => number < 1 || number > 7))
    return undefined;
  return `has the weekday ${first}, which is read as ${WEEKDAYS[first % 7]}. In Quartz and AWS it is ${WEEKDAYS[first - 1]}, since they count Sunday as 1: write the weekdays as names`;
}

/**
 * Returns the last occurrence at or before `nowMs`, or `fromMs` if there has been none since then. Uses
 * binary search, because a month can contain millions of occurrences.
 */
export function lastOccurrence(next: (afterMs: number) => number, fromMs: number, nowMs: number): number {
  let lastMs = fromMs;
  let endMs = nowMs;
  for (let afterMs = next(lastMs); afterMs <= nowMs; afterMs = next(lastMs)) {
    const middleMs = Math.floor((afterMs + endMs) / 2);
    const foundMs = next(middleMs);
    lastMs = foundMs <= nowMs ? foundMs : afterMs;
    if (foundMs > nowMs) endMs = middleMs;
  }
  return lastMs;
}

function search(cron: string, timezone: string, afterMs: number): number {
  let next: Date | null;
  try {
    const place = timezone === "UTC" ? { utcOffset: 0 } : { timezone };
    const times = new Cron(cron, { ...OPTIONS, ...place });
    next = everOccurs(cron) ? times.nextRun(new Date(afterMs)) : null;
  } catch (error) {
    throw invalid(`cron is ${CRON_RULE} (${String(error).replace(/^.*CronPattern: /, "")})`);
  }
  if (next === null) throw invalid(`cron ${cron} never occurs: check its day and its month`);
  return next.getTime();
}

/**
 * Returns whether a cron expression ever fires, which one for February 30 does not. Searching 2001 to 2028 is
 * enough, because those years contain every combination of date and weekday. By default, the cron library
 * would search 400 years, which takes 80 ms.
 */
function everOccurs(cron: string): boolean {
  if (cron.startsWith("@") || cron.endsWith(" * *")) return true;
  const days = `0 0 0 ${cron.split(" ").slice(-3).join(" ")} 2001-2028`;
  return (
    new Cron(days, { ...OPTIONS, mode: "7-part", utcOffset: 0 }).nextRun(new Date(Date.UTC(2000, 11))) !==
    null
  );
}

/**
 * Works around a daylight saving bug in the cron library. When the clocks skip a scheduled time, the schedule
 * should fire right after the jump. The library misses it if the jump ends at midnight, as in Greenland.
 *
 * Returns that midnight if this affects the first scheduled time after `afterMs`, otherwise `null`.
 */
function skippedBeforeMidnight(cron: string, zone: Zone, afterMs: number): number | null {
  if (zone.name === "UTC" || !hasFixedTime({ cron })) return null;
  const localMs = search(cron, "UTC", afterMs + offsetMs(zone, afterMs));
  const localMidnightMs = Math.ceil(localMs / DAY_MS) * DAY_MS;
  const midnightMs = localMidnightMs - offsetMs(zone, localMidnightMs + DAY_MS);
  const isSkipped =
    midnightMs + offsetMs(zone, midnightMs - 1) <= localMs &&
    midnightMs + offsetMs(zone, midnightMs) > localMs;
  return isSkipped && midnightMs > afterMs ? midnightMs : null;
}
