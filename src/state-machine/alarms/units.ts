/**
 * Keeps alarm rules from comparing values that have different units. Added in cluster version 12. The results
 * are replicated, so changing them requires a new version.
 */
import { parseNumericValue } from "../../../common/fields.js";
import type { Comparable } from "../../base/fields/field-value.js";

const WITH_UNIT = /^\s*[+-]?\d[\d.,]* ?([^\d\s.,][^\d\s]*)\s*$/;
/** Matches a unit that can be converted, and captures its metric prefix and the rest. */
const METRIC = /^([\u00b5\u03bcumchkKMG]?)(wh?|va?|var|ah?|hz|pa|bar|g|l|m|s)$/i;
const FACTORS: ReadonlyMap<string, number> = new Map([
  ...["\u00b5", "\u03bc", "u"].map((prefix) => [prefix, 1e-6] as const),
  ...Object.entries({ m: 1e-3, c: 1e-2, "": 1, h: 1e2, k: 1e3, K: 1e3, M: 1e6, G: 1e9 }),
]);

/** Returns the unit of a number such as `1.2 kW`, or "" if the text is anything else. */
export function unitOf(text: string): string {
  const unit = WITH_UNIT.exec(text)?.[1];
  return unit === undefined || parseNumericValue(text) === null ? "" : unit;
}

/** Splits a unit into the factor of its prefix, and a base that is the same for spellings such as `C` and `°C`. */
function partsOf(unit: string): readonly [factor: number, base: string] {
  const [, prefix, metric = ""] = METRIC.exec(unit) ?? [];
  const factor = prefix === undefined ? undefined : FACTORS.get(prefix);
  if (factor !== undefined) return [factor, metric.toLowerCase()];
  const base = unit.replace(/[°º]/, "").replace("\u2103", "C").replace("\u2109", "F");
  // Only ASCII letters change their case, because the case of others depends on the Unicode version.
  return [1, base.replace(/[A-Z]/g, (letter) => letter.toLowerCase()).replace(/(?<=[a-z]{3})s$/, "")];
}

/**
 * Returns a value as it is in `unit`, or `undefined` if it cannot be converted. Only metric prefixes are
 * converted. A value without a unit is taken to have this one.
 */
export function inUnit(value: Comparable | undefined, unit: string): Comparable | undefined {
  if (value === undefined || unit === "" || value.number === null) return value;
  const own = unitOf(value.text ?? "");
  if (own === "" || own === unit) return value;
  const [[from, ownBase], [to, base]] = [partsOf(own), partsOf(unit)];
  // A degree sign alone does not say which scale it means.
  if (ownBase === "" || base === "") return /[°º]/.test(own) && /[°º]/.test(unit) ? value : undefined;
  if (ownBase !== base) return undefined;
  // Round the product, or 1.1 kW would be above 1100 W.
  return { text: value.text, number: Number(((value.number * from) / to).toPrecision(15)), exact: null };
}
