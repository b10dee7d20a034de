/** A shell takes `$SYS` and `$alarms` for variables, and what it leaves of such a filter is valid too. */

export const QUOTING_HINT =
  "for $SYS topics put the filter in single quotes: '$SYS/#'; the same goes for '$alarms/#'";

export function mayHaveLostItsDollar(filter: string): boolean {
  return /^\/(#$|broker\/)/.test(filter);
}
