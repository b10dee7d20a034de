/**
 * Sorted topic names, so that a filter finds its matches without a full scan: names with a common prefix are
 * adjacent, and after a mismatch the search jumps to the next candidate. Costs 8 to 16 bytes a topic, since
 * the strings are shared.
 */
import { compareStrings, SortedSet } from "../../common/sorted-set.ts";
import { filterMatches, isWildcard } from "../base/topic-names/topic-name.ts";

/**
 * The character that follows `/` in sort order. Appended to a prefix, it gives the first string after all
 * that begin with `${prefix}/`.
 */
const AFTER_SEPARATOR = "0";

export class TopicOrder extends SortedSet<string> {
  constructor() {
    super(compareStrings);
  }

  /**
   * Returns the sorted names that match a valid filter, or `null` if that requires examining more than
   * `looksMax` names.
   */
  matching(filter: string, looksMax: number): string[] | null {
    const levels = filter.split("/");
    const found: string[] = [];
    let from: string | null = levels.slice(0, levels.findIndex(isWildcard)).join("/");
    for (let looks = 0; from !== null;) {
      const first: string = from;
      from = null;
      for (const name of this.from((it) => it >= first)) {
        if (looks >= looksMax) return null;
        looks += 1;
        if (!filterMatches(filter, name)) {
          from = nextCandidate(levels, name);
          break;
        }
        found.push(name);
      }
    }
    return found;
  }
}

/**
 * Given a `name` that does not match the filter's `levels`, returns the string at which the search continues.
 * Returns `null` if no later name can match.
 */
function nextCandidate(levels: readonly string[], name: string): string | null {
  // Wildcards do not match a first level that begins with `$` (MQTT-4.7.2-1).
  if (name.startsWith("$") && levels[0] !== undefined && isWildcard(levels[0])) return "%";
  /** The index in `name` at which the current topic level begins. */
  let start = 0;
  let isWild = false;
  for (const level of levels) {
    const slash = name.indexOf("/", start);
    const end = slash === -1 ? name.length : slash;
    if (level === "+") isWild = true;
    else if (name.slice(start, end) !== level) {
      const base = name.slice(0, start);
      if (name < base + level) return base + level;
      if (name < `${base}${level}/`) return `${base}${level}/`;
      // No later name that starts with `base` can match, as with the name `a/z` and the filter `+/m`. If an
      // earlier level of the filter is `+`, continue after all those names, since `b/m` could still match.
      // Otherwise the search is over.
      return isWild ? base.slice(0, -1) + AFTER_SEPARATOR : null;
    }
    // The topic name is too short for the filter, as `a/b` is for `a/+/c`. A longer name such as `a/b/c` may
    // match, so skip nothing. Appending NUL gives the very next string in sort order.
    if (slash === -1) return `${name}\0`;
    start = slash + 1;
  }
  // The topic name has more levels than the filter, as with `a/b/c` and `a/+`. Every other name that starts
  // with `a/b/` is too long as well, so continue at the first string that sorts after all of them.
  return name.slice(0, start - 1) + AFTER_SEPARATOR;
}
