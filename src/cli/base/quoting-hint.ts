/**
 * A hint to put topic filters that start with `$SYS` or `$alarms` in single quotes. Otherwise the shell turns
 * `$SYS/#` into `/#`, which is still a valid filter, so the user would see no error.
 */

export const QUOTING_HINT =
  "for $SYS topics put the filter in single quotes: '$SYS/#'; the same goes for '$alarms/#'";

export function looksShellExpanded(filter: string): boolean {
  return /^\/(#$|broker\/)/.test(filter);
}
