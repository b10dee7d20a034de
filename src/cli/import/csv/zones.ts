/** Converts the local times of a CSV file to UTC, including those around daylight saving transitions. */
import { ConfigError } from "../../../base/errors.ts";
import { beforeClockChange, occurrencesIn, ZONE_RULE, zoneNamed } from "../../../config/zone.ts";
import { LocalTime } from "../../../store/series/local-time.ts";
import type { NeedFlag } from "../readings/needed-flags.ts";
import type { CsvOptions } from "../readings/options.ts";
import { parseOffset } from "./times.ts";

const ZONE_IN_HEADER =
  /(?:Africa|America|Asia|Atlantic|Australia|Europe|Indian|Pacific)\/[\w/-]+|(?:UTC|GMT)(?: ?[+-]\d[\d:]*)?(?![a-z])/i;

export interface FileZone {
  readonly name: string;
  /** A value that is the same for all spellings of the zone. */
  readonly id: string | number;
  offsetAt(timeMs: number): number;
}

/** Returns the zone from `--zone` or the heading of the time's columns. The two must agree. */
export function chooseZone(heading: string, given: CsvOptions, need: NeedFlag): FileZone | undefined {
  const stated = zoneOf(ZONE_IN_HEADER.exec(heading)?.[0] ?? "");
  if (given.zone === undefined) return stated;
  const zone = zoneOf(given.zone);
  if (zone === undefined) throw new ConfigError(`flag --zone: must be ${ZONE_RULE}, or like UTC+01:00`);
  if (stated === undefined || stated.id === zone.id || given["force-zone"]) return zone;
  need(
    "force-zone",
    `the header says that the times are in ${stated.name}, but --zone says ${zone.name}; leave out --zone, or add --force-zone if the header is wrong`,
  );
  return stated;
}

function zoneOf(name: string): FileZone | undefined {
  // An abbreviation such as CET is refused, because people use it both with and without summer time.
  const offsetMs = /^(?:UTC|GMT|[+-])/i.test(name) ? parseOffset(name) : Number.NaN;
  if (!Number.isNaN(offsetMs)) return { name, id: offsetMs, offsetAt: () => offsetMs };
  try {
    const zone = zoneNamed(name);
    const local = new LocalTime(zone);
    return { name, id: zone.name === "UTC" ? 0 : zone.name, offsetAt: (timeMs) => local.offsetAt(timeMs) };
  } catch {
    return undefined;
  }
}

/**
 * Returns the times at which the zone's clocks show `wallMs`: none in the hour that is skipped in spring, and
 * two in the hour that is repeated in autumn. A date without a time of day always gets the start of its day.
 */
export function instantsOf(zone: FileZone, wallMs: number, hasClock: boolean): number[] {
  const instants = occurrencesIn(zone, wallMs);
  return hasClock ? instants : [instants[0] ?? beforeClockChange(zone, wallMs)];
}
