/**
 * Sorted topic names, so that a filter finds its matches without a full scan: names with a common prefix are
 * adjacent, and after a mismatch the search jumps to the next candidate. Costs 8 to 16 bytes a topic, since
 * the strings are shared.
 */
import { filterMatches, isWildcard } from "../base/topic-names/topic-name.js";

/** The maximum number of names in one sorted array, which bounds the cost of an insertion. */
const RUN_MAX = 512;

/**
 * The character that follows `/` in sort order. Appended to a prefix, it gives the first string after all
 * that begin with `${prefix}/`.
 */
const AFTER_SEPARATOR = "0";

export class TopicOrder {
  /**
   * The topic names, sorted by UTF-16 code units and split into arrays. No array is empty unless it is the
   * only one.
   */
  readonly #runs: string[][] = [[]];

  /** Inserts a topic name, unless it is already present. */
  add(name: string): void {
    const at = this.#runOf(name);
    const run = this.#runs[at] ?? [];
    const place = firstFrom(run, name);
    if (run[place] === name) return;
    run.splice(place, 0, name);
    if (run.length > RUN_MAX) this.#runs.splice(at + 1, 0, run.splice(RUN_MAX / 2));
  }

  remove(name: string): void {
    const at = this.#runOf(name);
    const run = this.#runs[at] ?? [];
    const place = firstFrom(run, name);
    if (run[place] !== name) return;
    run.splice(place, 1);
    if (run.length === 0 && this.#runs.length > 1) this.#runs.splice(at, 1);
  }

  /**
   * Returns the sorted names that match a valid filter, or `null` if that requires examining more than
   * `looksMax` names.
   */
  matching(filter: string, looksMax: number): string[] | null {
    const levels = filter.split("/");
    const found: string[] = [];
    let from: string | null = levels.slice(0, levels.findIndex(isWildcard)).join("/");
    for (let looks = 0; from !== null; looks += 1) {
      let at = this.#runOf(from);
      let place = firstFrom(this.#runs[at] ?? [], from);
      from = null;
      for (;;) {
        if (place === this.#runs[at]?.length) {
          at += 1;
          place = 0;
        }
        const name = this.#runs[at]?.[place];
        if (name === undefined) return found;
        if (looks >= looksMax) return null;
        if (!filterMatches(filter, name)) {
          from = nextCandidate(levels, name);
          break;
        }
        found.push(name);
        looks += 1;
        place += 1;
      }
    }
    return found;
  }

  /**
   * The sorted topic names are split across the arrays in `#runs`. Returns the index of the array in which
   * `name` belongs: the last whose first element does not sort after `name`.
   */
  #runOf(name: string): number {
    let low = 0;
    let high = this.#runs.length;
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if ((this.#runs[middle]?.[0] ?? "") <= name) low = middle;
      else high = middle;
    }
    return low;
  }
}

/** Index of the first name that is not before `name`. */
function firstFrom(run: readonly string[], name: string): number {
  let low = 0;
  let high = run.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((run[middle] ?? "") < name) low = middle + 1;
    else high = middle;
  }
  return low;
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
