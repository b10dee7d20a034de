/** Looks up time zones and their UTC offsets in the time zone data of this Node process. */

import { DAY_MS } from "../../common/units.ts";
import { JangadaError } from "../base/errors.ts";

/** A description of valid time zone names, for messages of the form "zone is ...". */
export const ZONE_RULE = "UTC or the IANA name of a time zone, such as Europe/Berlin";

/**
 * Matches UTC, GMT and IANA zone names. Other abbreviations are excluded as ambiguous: Node would read BST as
 * Bangladesh time.
 */
const ZONE_NAME = /^(?:UTC|GMT|[a-z]+\/[\w/+-]{1,60})$/i;

export interface Zone {
  readonly name: string;
  readonly offsets: Intl.DateTimeFormat;
}

/**
 * The time zones looked up so far. The key is the lower-case name, so that each zone is cached only once,
 * however users capitalize it.
 */
const zones = new Map<string, Zone>();

/** Returns the time zone with this name. Throws `invalid_request` if the name is invalid or unknown. */
export function zoneNamed(name: string): Zone {
  if (!ZONE_NAME.test(name)) throw new JangadaError("invalid_request", `zone is ${ZONE_RULE}`);
  const known = zones.get(name.toLowerCase());
  if (known !== undefined) return known;
  try {
    const offsets = new Intl.DateTimeFormat("en-US", { timeZone: name, timeZoneName: "longOffset" });
    const zone = { name: offsets.resolvedOptions().timeZone, offsets };
    zones.set(name.toLowerCase(), zone);
    return zone;
  } catch {
    throw new JangadaError(
      "invalid_request",
      `this node does not know the zone ${name}: check its spelling, or update Node if the zone is new`,
    );
  }
}

/** Returns the zone's UTC offset (local time minus UTC) at the time `atMs`. */
export function offsetMs({ offsets }: Zone, atMs: number): number {
  const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(offsets.format(atMs)) ?? [];
  return (sign === "-" ? -60_000 : 60_000) * (60 * Number(hours) + Number(minutes));
}

/** Anything that knows the UTC offset at each time, such as a time zone with a cache. */
interface Offsets {
  offsetAt(timeMs: number): number;
}

/**
 * Returns the times at which the zone's clocks show `localMs`, earliest first: none in the hour that is skipped
 * in spring, and two in the hour that is repeated in autumn.
 */
export function occurrencesIn(zone: Offsets, localMs: number): number[] {
  const before = beforeClockChange(zone, localMs);
  const after = localMs - zone.offsetAt(localMs + DAY_MS);
  if (before === after) return [before];
  return [before, after].filter((timeMs) => timeMs + zone.offsetAt(timeMs) === localMs);
}

/** Converts a local time to UTC with the previous day's offset, which also places a time that was skipped. */
export function beforeClockChange(zone: Offsets, localMs: number): number {
  return localMs - zone.offsetAt(localMs - DAY_MS);
}
