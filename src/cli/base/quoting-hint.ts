/**
 * The hint for a topic filter in which the shell expanded `$SYS` or `$alarms` as a variable. The remainder is
 * still a valid filter, so the mistake causes no error.
 */

export const QUOTING_HINT =
  "for $SYS topics put the filter in single quotes: '$SYS/#'; the same goes for '$alarms/#'";

export function looksShellExpanded(filter: string): boolean {
  return /^\/(#$|broker\/)/.test(filter);
}
