/** Parses numbers as spreadsheets write them: with either decimal mark, thousands separators and units. */
import { parseNumericValue } from "../../../base/readings/fields.ts";

export type DecimalMark = "point" | "comma";

/** A cell's value with each decimal mark. It is NaN for a mark with which the cell is not a number. */
export interface NumberCell extends Readonly<Record<DecimalMark, number>> {
  readonly unit: string;
}

/** Splits a cell into sign, currency, a sign after the currency, digits, exponent and unit. */
const PARTS =
  /^([+−–-]?)(?:(\p{Sc})\s?(-?))?([.,]?\d(?:[\d.,'’\s]*\d)?)([eE][+-]?\d+)?\s?([\p{L}\p{Sc}°%℃℉][\p{L}°%/²³]{0,7}(?:(?<=m)[23])?)?$/u;
const WITH_POINT = /^(?:\d*|[1-9]\d{0,2}([,'’\s])\d{3}(?:\1\d{3})*|[1-9]\d?(?:,\d\d)+,\d{3})(?:\.\d+)?$/;
const WITH_COMMA = /^(?:\d*|[1-9]\d{0,2}([.'’\s])\d{3}(?:\1\d{3})*)(?:,\d+)?$/;

/** Returns whether the cell is a word that a series counts as 1 or 0, such as `on` or `false`. */
export function isState(cell: string): boolean {
  return /^[a-z]+$/i.test(cell) && parseNumericValue(cell) !== null;
}

export function parseNumber(cell: string): NumberCell | null {
  const [, sign, currency = "", lateSign, digits, exponent = "", unit = ""] = PARTS.exec(cell) ?? [];
  if (digits === undefined) return null;
  const factor = (sign && sign !== "+") || lateSign ? -1 : 1;
  const numberOf = (plain: string): number => factor * Number(plain + exponent);
  const point = WITH_POINT.test(digits) ? numberOf(digits.replace(/[^\d.]/g, "")) : Number.NaN;
  const comma = WITH_COMMA.test(digits)
    ? numberOf(digits.replace(/[^\d,]/g, "").replace(",", "."))
    : Number.NaN;
  return Number.isFinite(point) || Number.isFinite(comma) ? { point, comma, unit: currency + unit } : null;
}
