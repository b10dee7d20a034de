/**
 * Reads and converts the units of values such as `1.2 kW`, for alarm rules, time series and charts. Alarms replicate
 * the results from cluster version 12, so changing them requires a new version.
 */
import { parseNumericValue } from "./fields.ts";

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

/** Converts a value from one unit to another. Returns `null` unless they differ only in spelling or a metric prefix. */
export function convertUnit(value: number, fromUnit: string, toUnit: string): number | null {
  const [[from, fromBase], [to, toBase]] = [partsOf(fromUnit), partsOf(toUnit)];
  // A degree sign alone does not say which scale it means.
  if (fromBase === "" || toBase === "") return /[°º]/.test(fromUnit) && /[°º]/.test(toUnit) ? value : null;
  if (fromBase !== toBase) return null;
  // Round the product, or 1.1 kW would be above 1100 W.
  const converted = Number(((value * from) / to).toPrecision(15));
  return Number.isFinite(converted) ? converted : null;
}
