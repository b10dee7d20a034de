/** How HTTP and MQTT name a point in time, and where a reader of the past begins. */

import { invalid } from "../base/errors.js";
import { readDuration, type Warn } from "../config/units.js";
import type { Broker } from "../replica/broker.js";
import type { FilterSet } from "../topics/filter-set.js";

/** Lower numbers lie before 1973: they are seconds by mistake. */
const MILLISECONDS_MIN = 1e11;
/** A space may stand for the `T`, and for the plus of an offset that was not escaped in the query. */
const RFC_3339 = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[-+ ]\d\d:\d\d)$/i;
/** Completes a sentence that ends in "is". */
export const TIME_RULE = "a time with its zone, such as 2030-01-31T18:00:00Z, or milliseconds since 1970";

/** Milliseconds since 1970. Throws `invalid_request`, which names the `label`, such as `?at=`, and the `rule`. */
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
  // Date.parse takes the 30th of February for a day in March.
  if (Number.isNaN(wholeMs) || !new Date(`${local}Z`).toISOString().startsWith(local))
    throw invalid(`${label} is ${rule}`);
  // Rounded up, so that nothing counts from before the time.
  return Math.max(0, wholeMs + Math.ceil(Number(fraction.padEnd(9, "0")) / 1e6));
}

export interface Past {
  /** Infinity when only `since` is given. */
  readonly last: number;
  /** `{ atMs: 0 }` when only `last` is given. */
  readonly since: { readonly agoMs: number } | { readonly atMs: number };
}

export const SINCE_RULE = `a duration with a unit, such as 30s, 10m or 1h30m, or ${TIME_RULE}`;

/** A time, or a duration back from now. Throws like `timeOf`. */
export function sinceOf(text: string, label: string, warn: Warn, rule = SINCE_RULE): Past["since"] {
  if (text === "0") return { atMs: 0 };
  // Too short even for seconds since 1970, so it is meant as a duration.
  if (/^\d{1,8}$/.test(text)) throw invalid(`${label} needs a unit, such as ${text}s or ${text}m`);
  const agoMs = readDuration(text, {}, (warning) => warn(`${label} ${warning}`));
  return agoMs === undefined ? { atMs: timeOf(label, text, rule) } : { agoMs };
}

export function timeMsOf(since: Past["since"], nowMs: number): number {
  return "atMs" in since ? since.atMs : Math.max(0, nowMs - since.agoMs);
}

/**
 * The position after which to read, as of the position `through`. The filters must be narrowed to the reader's rights, or
 * messages that it may not read would count. The search is given up when the client of `response` has left.
 */
export function startOfPast(
  { broker }: { readonly broker: Broker },
  response: { readonly destroyed: boolean },
  filters: FilterSet,
  { last, since }: Past,
  through = broker.head,
  hasExpired = false,
): Promise<number> {
  const dateMs = timeMsOf(since, broker.dateMs());
  const sinceMs = dateMs === 0 ? 0 : Math.max(0, broker.state.calendar.logTimeOf(dateMs));
  const isWanted = (): boolean => !response.destroyed;
  return broker.messages.startOfPast(filters, {
    last,
    sinceMs,
    through,
    isWanted,
    ...(hasExpired && { nowMs: 0 }),
  });
}
