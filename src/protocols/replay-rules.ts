/** Parses points in time for both HTTP and MQTT, and finds the position at which a history replay starts. */

import { readDuration, type Warn } from "../../common/units.ts";
import { invalid } from "../base/errors.ts";
import type { NodeBroker } from "../replica/broker.ts";
import type { FilterSet } from "../topics/filter-set.ts";

/**
 * The smallest accepted Unix timestamp in milliseconds, a date in 1973. Smaller numbers are probably seconds
 * given by mistake.
 */
const MILLISECONDS_MIN = 1e11;
/**
 * Matches an RFC 3339 timestamp. A space is accepted for the `T`, and for the offset's `+`, which becomes a
 * space if it is not escaped in a query.
 */
const RFC_3339 = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[-+ ]\d\d:\d\d)$/i;
/** Describes a valid time for error messages and documentation. It completes "The value is ...". */
export const TIME_RULE = "a time with its zone, such as 2030-01-31T18:00:00Z, or milliseconds since 1970";

/**
 * Parses an RFC 3339 or numeric timestamp into milliseconds since 1970. Throws `invalid_request` with a
 * message built from `label`, such as `?at=`, and `rule`.
 */
export function timeOf(label: string, text: string, rule = TIME_RULE): number {
  if (/^\d{1,15}$/.test(text)) {
    if (Number(text) >= MILLISECONDS_MIN) return Number(text);
    throw invalid(
      `${label} counts milliseconds since 1970, and this number looks like seconds: multiply it by 1000`,
    );
  }
  const [, date, time, fraction = "", zone = ""] = RFC_3339.exec(text) ?? [];
  const local = `${date}T${time}`;
  const wholeMs = Date.parse(`${local}${zone.replace(" ", "+").toUpperCase()}`);
  // Check that the date round-trips, because `Date.parse` turns February 30 into a day in March.
  if (Number.isNaN(wholeMs) || !new Date(`${local}Z`).toISOString().startsWith(local))
    throw invalid(`${label} is ${rule}`);
  // Round fractions of a millisecond up, so that the result is never earlier than the given time.
  return Math.max(0, wholeMs + Math.ceil(Number(fraction.padEnd(9, "0")) / 1e6));
}

export interface ReplayWindow {
  /** The maximum number of recent messages to replay. It is `Infinity` if only `since` was given. */
  readonly last: number;
  /**
   * The time from which to replay, either relative to now or absolute. It is `{ atMs: 0 }` if only `last` was
   * given.
   */
  readonly since: { readonly agoMs: number } | { readonly atMs: number };
}

export const SINCE_RULE = `a duration with a unit, such as 30s, 10m or 1h30m, or ${TIME_RULE}`;

/** Parses an absolute time, or a duration before now. Throws `invalid_request` for anything else. */
export function sinceOf(text: string, label: string, warn: Warn, rule = SINCE_RULE): ReplayWindow["since"] {
  if (text === "0") return { atMs: 0 };
  // A number this small is not a plausible timestamp even in seconds, so report it as a duration without a
  // unit.
  if (/^\d{1,8}$/.test(text)) throw invalid(`${label} needs a unit, such as ${text}s or ${text}m`);
  const agoMs = readDuration(text, {}, (warning) => warn(`${label} ${warning}`));
  return agoMs === undefined ? { atMs: timeOf(label, text, rule) } : { agoMs };
}

export function timeMsOf(since: ReplayWindow["since"], nowMs: number): number {
  return "atMs" in since ? since.atMs : Math.max(0, nowMs - since.agoMs);
}

/**
 * Finds the start of the past messages that a client asked for: the `last` N, or those `since` a time.
 * Resolves with the stream position just before the first one. Only messages up to the position `through`
 * count. The search stops once `response.destroyed` shows that the client is gone.
 *
 * `filters` must match only topics that the client may read. Otherwise unreadable messages would count
 * towards `last`.
 */
export function findReplayStart(
  { broker }: { readonly broker: NodeBroker },
  response: { readonly destroyed: boolean },
  filters: FilterSet,
  { last, since }: ReplayWindow,
  through = broker.head,
  hasExpired = false,
): Promise<number> {
  const dateMs = timeMsOf(since, broker.dateMs());
  const sinceMs = dateMs === 0 ? 0 : Math.max(0, broker.state.calendar.logTimeOf(dateMs));
  const isWanted = (): boolean => !response.destroyed;
  return broker.messages.startOfHistory(filters, {
    last,
    sinceMs,
    through,
    isWanted,
    ...(hasExpired && { nowMs: 0 }),
  });
}
