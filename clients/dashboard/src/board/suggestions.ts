/** Charts for a first screen that has few pins, from the rows that the tree has loaded anyway. Pure. */
import { numberOf, WHOLE } from "../../../../common/fields.js";
import type { TreeRow } from "../../../js/src/wire.js";
import { ALARMS_PREFIX } from "../alarms/rules.js";
import { partsOf, pinOf } from "../pins.js";

/** They fill the screen of a desk. */
export const SUGGESTIONS_MAX = 4;

function readingOf({ name, value, published }: TreeRow): string | undefined {
  if (name.startsWith(ALARMS_PREFIX)) return undefined;
  const isReading = (text = ""): boolean => /\d/.test(text) && numberOf(text) !== null;
  const first = value?.fields?.[0];
  if (first === undefined) return published > 1 && isReading(value?.text) ? WHOLE : undefined;
  return first.changes && isReading(first.value) ? first.path : undefined;
}

/** Those from `before` stay, so that no chart is replaced while the tree is scrolled. */
export function suggestionsOf(rows: readonly TreeRow[], before: readonly string[]): readonly string[] {
  const known = before.map((pin) => partsOf(pin).topic);
  const found = rows.flatMap((row) => {
    const field = readingOf(row);
    return field === undefined || known.includes(row.name) ? [] : [pinOf(row.name, field)];
  });
  return [...before, ...found].slice(0, SUGGESTIONS_MAX);
}
