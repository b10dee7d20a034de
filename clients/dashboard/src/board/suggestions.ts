/**
 * Pure functions that suggest charts for the home page when few are pinned. They use only the rows that the
 * topic tree has already loaded.
 */
import { parseNumericValue, WHOLE } from "../../../../common/fields.js";
import type { TreeRow } from "../../../js/src/wire.js";
import { ALARMS_PREFIX } from "../alarms/rules.js";
import { parsePin, pinOf } from "../pins.js";

/** The maximum number of suggested charts, which is enough to fill a desktop screen. */
export const SUGGESTIONS_MAX = 4;

function readingOf({ name, value, published }: TreeRow): string | undefined {
  if (name.startsWith(ALARMS_PREFIX)) return undefined;
  const isReading = (text = ""): boolean => /\d/.test(text) && parseNumericValue(text) !== null;
  const first = value?.fields?.[0];
  if (first === undefined) return published > 1 && isReading(value?.text) ? WHOLE : undefined;
  return first.changes && isReading(first.value) ? first.path : undefined;
}

/**
 * Returns the charts to suggest for the given tree rows. Keeps the previous suggestions (`before`), so that
 * scrolling the tree does not replace a chart.
 */
export function suggestionsOf(rows: readonly TreeRow[], before: readonly string[]): readonly string[] {
  const known = before.map((pin) => parsePin(pin).topic);
  const found = rows.flatMap((row) => {
    const field = readingOf(row);
    return field === undefined || known.includes(row.name) ? [] : [pinOf(row.name, field)];
  });
  return [...before, ...found].slice(0, SUGGESTIONS_MAX);
}
