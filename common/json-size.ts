/** Tells whether plain data is small, at a cost that does not depend on how large it is. */

/** The number of characters that each value counts in addition to its text. */
const VALUE_LENGTH = 8;

/** Returns whether `value` takes at most about `lengthMax` characters as JSON, not counting escapes. */
export function isSmallJson(value: unknown, lengthMax: number): boolean {
  return lengthLeft(value, lengthMax) >= 0;
}

function lengthLeft(value: unknown, length: number): number {
  let left = length - VALUE_LENGTH;
  if (typeof value === "string") return left - value.length;
  if (typeof value !== "object" || value === null || left < 0) return left;
  if (Array.isArray(value)) {
    for (let at = 0; at < value.length && left >= 0; at += 1) left = lengthLeft(value[at], left);
    return left;
  }
  for (const name in value) {
    left = lengthLeft((value as Record<string, unknown>)[name], left - name.length);
    if (left < 0) break;
  }
  return left;
}
