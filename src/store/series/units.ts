/** Reads the units of readings such as `950 W`, so that a time series never mixes them. The functions are pure. */

import type { FieldValue } from "../../base/fields/field-value.ts";
import { unitOf } from "../../base/readings/measures.ts";

/** A unit, and the time of its latest reading in the queried period. That is -1 if it occurs only outside. */
export interface SeenUnit {
  readonly unit: string;
  readonly timeMs: number;
}

/** Returns the unit of a field that has a number, or "" if it has none. */
export function unitOfField(field: FieldValue | undefined): string {
  return field === undefined || field.isPlainNumber ? "" : unitOf(field.text ?? "");
}

/**
 * Returns the two units with the latest readings, the latest first. That is enough to tell a series' unit and
 * whether it has others, however many a topic has.
 */
export function latestUnits(one: readonly SeenUnit[] = [], other: readonly SeenUnit[] = []): SeenUnit[] {
  const all = [...one, ...other].sort((a, b) => b.timeMs - a.timeMs || (a.unit < b.unit ? -1 : 1));
  const [latest] = all;
  return [latest, all.find(({ unit }) => unit !== latest?.unit)].filter((it) => it !== undefined);
}
