/**
 * Groups topic names that differ only in their ids. The pattern of `jobs/4711/progress` is `jobs/+/progress`.
 * The replicated state has patterns, so changing them needs a new cluster version.
 */

/** Matches the levels of a name that look like ids: long ones, and those with a digit. */
const ID_LEVEL = /[^/]{16,}|[^/]*\d[^/]*/g;

export function patternOf(name: string): string {
  return name.replace(ID_LEVEL, "+");
}

/** Returns whether a valid filter can match a name that has this pattern. */
export function mayMatchPattern(filter: string, pattern: string): boolean {
  const levels = pattern.split("/");
  const wanted = filter.split("/");
  for (const [at, level] of wanted.entries()) {
    if (level === "#") return true;
    if (at === levels.length || (level !== "+" && patternOf(level) !== levels[at])) return false;
  }
  return wanted.length === levels.length;
}
