/** Time zones, by this process's zone data. */
import { JangadaError } from "../base/errors.js";

/** Completes a sentence that ends in "is". */
export const ZONE_RULE = "UTC or the IANA name of a time zone, such as Europe/Berlin";

/** Node would also take abbreviations, and reads BST as Bangladesh. */
const ZONE_NAME = /^(?:UTC|GMT|[a-z]+\/[\w/+-]{1,60})$/i;

export interface Zone {
  readonly name: string;
  readonly offsets: Intl.DateTimeFormat;
}

/** By the name in lower case, so there are no more entries than zones. */
const zones = new Map<string, Zone>();

/** Throws `invalid_request`. */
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

/** The local time minus UTC. */
export function offsetMs({ offsets }: Zone, atMs: number): number {
  const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d+):(\d+)/.exec(offsets.format(atMs)) ?? [];
  return (sign === "-" ? -60_000 : 60_000) * (60 * Number(hours) + Number(minutes));
}
