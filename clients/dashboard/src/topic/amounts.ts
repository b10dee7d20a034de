/** Pure functions that format the amounts of a chart's bars, with no more digits than they deserve. */
import { amountOf, type Point } from "./lines.ts";

/** Matches a currency's sign, as in `€` or `R$`, or an abbreviation that is used in place of one. */
const CURRENCY_SIGN = /^(?:[A-Z]{0,2}\p{Sc}|kr\.?|zł|Kč|Ft|lei|Fr\.)$/u;
const CURRENCY_CODES: ReadonlySet<string> = new Set(Intl.supportedValuesOf("currency"));
const DIGITS_MIN = 4;

const isCurrency = (unit: string): boolean => CURRENCY_SIGN.test(unit) || CURRENCY_CODES.has(unit);

/** Rounds to a number of decimals, but keeps `DIGITS_MIN` significant digits of a small value. */
function rounded(value: number, decimals: number): string {
  const isSmall = Math.abs(value) < 10 ** (DIGITS_MIN - 1 - decimals);
  return String(Number(isSmall ? value.toPrecision(DIGITS_MIN) : value.toFixed(decimals)));
}

/**
 * Formats the sum of the bars of `lines`. It is marked as an estimate if a line's first or last bar is one. The
 * bars between them only share out amounts that the sum has in full.
 */
export function formatTotal(lines: readonly (readonly Point[])[], unit: string): string {
  const total = lines.flat().reduce((sum, point) => sum + amountOf(point), 0);
  const isEstimate = lines.some((points) => points[0]?.estimated || points.at(-1)?.estimated);
  // Twelve digits hide the floating-point error of the sum, which could otherwise decide the rounding.
  const exact = Number(total.toPrecision(12));
  const text = isCurrency(unit) ? exact.toFixed(2) : rounded(exact, isEstimate ? 0 : 3);
  return isEstimate ? `about ${text}` : text;
}

/** Rounds a sum of money that a factor has given many decimals. A price such as 1.859 or 0.2875 stays as it is. */
export function roundMoney(text: string, unit: string): string {
  return isCurrency(unit) && /^-?[1-9]\d*\.\d{4,}$/.test(text) ? Number(text).toFixed(2) : text;
}
