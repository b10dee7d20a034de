/**
 * Pure functions that rank the fields of a topic's payloads, so that the most interesting are shown first.
 */

/** The field values of one payload, keyed by path. Each value is its original JSON text. */
export type FieldsByPath = ReadonlyMap<string, string>;

/** Returns a pattern that matches field paths whose last word is one of `words` (separated by `|`). */
const endingIn = (words: string): RegExp => new RegExp(`(?:^|[._"])(?:${words})(?:"\\])?$`, "i");

/** Matches id, timestamp and counter fields, which change in every message but are not measurements. */
const STAMP = endingIn(
  "(?:id|uu?id|serial|seq|sequence|f_?cnt|ts|at|date|(?:date|unix|up)?time|timestamp|epoch|millis|last_?seen|elapsed|uptimesec)(?:_(?:s|ms|secs?|seconds|utc|no|number))?",
);
/** Matches radio link quality fields, which fluctuate even when the device's readings do not change. */
const RADIO = endingIn("link_?quality|lqi|rssi|snr");
const FIRMWARE = /^update\.(?:state|\w+_version)$/;
const SUPPLY = endingIn("battery(?:_low|_level)?|voltage");
/**
 * Matches the JSON fields that are usually a device's main reading, such as `temperature`, so that they can
 * be shown first. The payload's own order is no guide: Zigbee2MQTT sorts fields by name, which puts
 * `humidity` before `temperature`.
 */
const MAIN = endingIn("temperature|(?<!color_)temp|power|state|contact|occupancy|value");

/** Returns the field paths that have more than one distinct value across `payloads`. */
export function changingPaths(payloads: readonly FieldsByPath[]): Set<string> {
  const seen = new Map<string, string>();
  const changing = new Set<string>();
  for (const fields of payloads) {
    for (const [path, value] of fields) {
      if ((seen.get(path) ?? value) !== value) changing.add(path);
      seen.set(path, value);
    }
  }
  return changing;
}

/** Returns whether a field is an id, a time or a version, also if it is written as `msgId` or `msg-id`. */
function isMetadata(path: string): boolean {
  return STAMP.test(path.replace(/([a-z\d])([A-Z])/g, "$1_$2").replace(/[- ]/g, "_")) || FIRMWARE.test(path);
}

/** Returns whether a field's name suggests something that the device measures, apart from its radio link. */
export const isMeasurement = (path: string): boolean => !isMetadata(path) && !RADIO.test(path);

function rankOf(path: string, changes: boolean): number {
  if (isMetadata(path)) return 7;
  if (RADIO.test(path)) return changes ? 5 : 6;
  if (SUPPLY.test(path)) return changes ? 2 : 6;
  return (changes ? 0 : 3) + (MAIN.test(path) ? 0 : 1);
}

/**
 * Sorts field paths for display: changing readings first, then constant readings, then device metadata such
 * as link quality and timestamps.
 */
export function sortByInterest(paths: Iterable<string>, changing: ReadonlySet<string>): string[] {
  return Array.from(paths, (path) => ({ path, rank: rankOf(path, changing.has(path)) }))
    .sort((one, other) => one.rank - other.rank)
    .map(({ path }) => path);
}
