/**
 * Pure functions that suggest charts for the home page when few are pinned, from the rows that the topic tree
 * has already loaded. A suggestion is a number that changes, and is not an id or a time.
 */
import { isMeasurement } from "../../../../src/base/readings/changing-fields.ts";
import { parseNumericValue, WHOLE } from "../../../../src/base/readings/fields.ts";
import type { TreeRow } from "../../../js/src/wire.ts";
import { ALARMS_PREFIX } from "../alarms/rules.ts";
import { parsePin, pinOf } from "../pins.ts";
import { TIMESTAMP } from "../topic/series.ts";

/** The maximum number of suggested charts, which is enough to fill a desktop screen. */
export const SUGGESTIONS_MAX = 4;

function isReading(name: string, text = ""): boolean {
  return isMeasurement(name) && /\d/.test(text) && parseNumericValue(text) !== null && !TIMESTAMP.test(text);
}

/** Returns whether a row's payload is a plain reading. The tree does not say whether such a value changes. */
export function hasPlainReading({ name, value, published }: TreeRow): boolean {
  if (name.startsWith(ALARMS_PREFIX) || published < 2 || value?.fields !== undefined) return false;
  // ESPHome and Home Assistant name a sensor in the level before `state`.
  return isReading(name.replace(/\/state$/, "").replaceAll("/", "."), value?.text);
}

function readingOf(row: TreeRow, changing: ReadonlySet<string>): string | undefined {
  if (row.name.startsWith(ALARMS_PREFIX)) return undefined;
  if (changing.has(row.name) && hasPlainReading(row)) return WHOLE;
  return row.value?.fields?.find(({ path, value, changes }) => changes && isReading(path, value))?.path;
}

/**
 * Returns the charts to suggest for the given tree rows. Keeps the previous suggestions (`before`), so that
 * scrolling the tree does not replace a chart. `changing` has the topics whose plain reading has changed.
 */
export function suggestionsOf(
  rows: readonly TreeRow[],
  before: readonly string[],
  changing: ReadonlySet<string> = new Set(),
): readonly string[] {
  const known = before.map((pin) => parsePin(pin).topic);
  const found = rows.flatMap((row) => {
    const field = readingOf(row, changing);
    return field === undefined || known.includes(row.name) ? [] : [pinOf(row.name, field)];
  });
  return [...before, ...found].slice(0, SUGGESTIONS_MAX);
}
