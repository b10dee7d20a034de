/** Pure functions that compare two payloads: field by field for JSON, and line by line otherwise. */
import { ANALYSED_CHARACTERS_MAX, flattenJsonFields } from "../../../../src/base/readings/fields.ts";

/**
 * The size limit for a line-by-line diff of two payloads, as old lines times new lines: for example, 500 by
 * 500. Identical lines at the start and end do not count. Above the limit, the diff would be too slow, so all
 * the lines in between are shown as replaced.
 */
const CELLS_MAX = 250_000;
const PLAIN_DECIMAL = /^-?\d+(?:\.(\d+))?$/;
/**
 * The change between two numbers, such as "+0.3", is shown only if they have at most this many digits. A
 * double cannot represent longer decimal numbers precisely.
 */
const DIGITS_MAX = 15;

/** One changed field or line. `before` is `undefined` for an addition, and `after` for a removal. */
export interface Change {
  /** The location of the change: a field path, a line number, or "" for a single-line payload. */
  readonly place: string;
  readonly before: string | undefined;
  readonly after: string | undefined;
}

export type Difference =
  | { readonly kind: "same" | "too large" | "same fields" }
  | { readonly kind: "fields" | "lines"; readonly changes: readonly Change[] };

export function differenceOf(before: string, after: string): Difference {
  if (before === after) return { kind: "same" };
  if (Math.max(before.length, after.length) > ANALYSED_CHARACTERS_MAX) return { kind: "too large" };
  const old = flattenJsonFields(before);
  const now = flattenJsonFields(after);
  if (old === null || now === null) return { kind: "lines", changes: changedLines(before, after) };
  const changes = [...new Set([...now.keys(), ...old.keys()])]
    .map((place) => ({ place, before: old.get(place), after: now.get(place) }))
    .filter((change) => change.before !== change.after);
  return changes.length === 0 ? { kind: "same fields" } : { kind: "fields", changes };
}

/**
 * Returns the lengths of the common prefix and the common suffix of two sequences. The suffix never overlaps
 * the prefix.
 */
export function sharedEnds<Item>(one: ArrayLike<Item>, other: ArrayLike<Item>): [start: number, end: number] {
  const most = Math.min(one.length, other.length);
  let start = 0;
  let end = 0;
  while (start < most && one[start] === other[start]) start += 1;
  while (start + end < most && one[one.length - 1 - end] === other[other.length - 1 - end]) end += 1;
  return [start, end];
}

/** Returns the old and new index of each unchanged line, by finding a longest common subsequence. */
function unchangedLines(old: readonly string[], now: readonly string[]): [inOld: number, inNow: number][] {
  if (old.length * now.length > CELLS_MAX) return [];
  const width = now.length + 1;
  const table = new Uint16Array((old.length + 1) * width);
  const longest = (x: number, y: number): number => table[x * width + y] ?? 0;
  for (let x = old.length - 1; x >= 0; x -= 1) {
    for (let y = now.length - 1; y >= 0; y -= 1) {
      table[x * width + y] =
        old[x] === now[y] ? longest(x + 1, y + 1) + 1 : Math.max(longest(x + 1, y), longest(x, y + 1));
    }
  }
  const unchanged: [number, number][] = [];
  for (let x = 0, y = 0; x < old.length && y < now.length;) {
    if (old[x] === now[y]) unchanged.push([x++, y++]);
    else if (longest(x + 1, y) >= longest(x, y + 1)) x += 1;
    else y += 1;
  }
  return unchanged;
}

function changedLines(before: string, after: string): Change[] {
  const allOld = before.split("\n");
  const allNow = after.split("\n");
  if (allOld.length === 1 && allNow.length === 1) return [{ place: "", before, after }];
  const [start, end] = sharedEnds(allOld, allNow);
  const old = allOld.slice(start, allOld.length - end);
  const now = allNow.slice(start, allNow.length - end);
  const changes: Change[] = [];
  let x = 0;
  let y = 0;
  for (const [oldEnd, nowEnd] of [...unchangedLines(old, now), [old.length, now.length] as const]) {
    while (x < oldEnd || y < nowEnd) {
      changes.push({
        // Label the change with its line number in the new payload. A removed line has none, so use its
        // number in the old payload.
        place: `line ${start + 1 + (y < nowEnd ? y : x)}`,
        before: x < oldEnd ? old[x++] : undefined,
        after: y < nowEnd ? now[y++] : undefined,
      });
    }
    x = x + 1;
    y = y + 1;
  }
  return changes;
}

/**
 * Formats the difference between an old and a new number, such as "+0.3" for 21.4 to 21.7. Returns `null` if
 * the values are equal, are not plain decimal numbers, or have too many digits to subtract accurately.
 */
export function stepOf({ before = "", after = "" }: Change): string | null {
  const old = PLAIN_DECIMAL.exec(before);
  const now = PLAIN_DECIMAL.exec(after);
  if (old === null || now === null) return null;
  const decimals = Math.max(old[1]?.length ?? 0, now[1]?.length ?? 0);
  const wholeDigits = Math.max(...[before, after].map((text) => text.replace(/^-|\..*/g, "").length));
  if (wholeDigits + decimals > DIGITS_MAX) return null;
  const step = Number(after) - Number(before);
  return step === 0 ? null : `${step > 0 ? "+" : "−"}${Math.abs(step).toFixed(decimals)}`;
}
