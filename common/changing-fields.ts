/** Which fields of a topic's payloads a reader wants to see first. Pure. */

/** Values by path, as they were written. */
export type Fields = ReadonlyMap<string, string>;

/** Matches a path whose last word is one of these. */
const endingIn = (words: string): RegExp => new RegExp(`(?:^|[._"])(?:${words})(?:"\\])?$`, "i");

/** These differ in every message, and measure nothing. */
const STAMP = endingIn("id|ts|at|time|timestamp|seq|last_?seen|elapsed|uptime(?:sec)?");
/** The quality of a radio link jitters, also while the device has nothing new to say. */
const RADIO = endingIn("link_?quality|lqi|rssi|snr");
const FIRMWARE = /^update\.(?:state|\w+_version)$/;
const SUPPLY = endingIn("battery(?:_low|_level)?|voltage");
/** Zigbee2MQTT sorts its fields by name, which puts these behind `current` and `humidity`. */
const MAIN = endingIn("temperature|(?<!color_)temp|power|state|contact|occupancy|value");

/** The paths that have more than one value in these payloads. */
export function changingPaths(payloads: readonly Fields[]): Set<string> {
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

function rankOf(path: string, changes: boolean): number {
  if (STAMP.test(path) || FIRMWARE.test(path)) return 7;
  if (RADIO.test(path)) return changes ? 5 : 6;
  if (SUPPLY.test(path)) return changes ? 2 : 6;
  return (changes ? 0 : 3) + (MAIN.test(path) ? 0 : 1);
}

/** Readings that change come first, then flat ones, and then what a device says about itself. */
export function byInterest(paths: Iterable<string>, changing: ReadonlySet<string>): string[] {
  return Array.from(paths, (path) => ({ path, rank: rankOf(path, changing.has(path)) }))
    .sort((one, other) => one.rank - other.rank)
    .map(({ path }) => path);
}
