/** A point in time as a query gives it. */
import { JangadaError } from "../../../errors.js";

/** Lower numbers lie before 1973: they are seconds by mistake. */
const MILLISECONDS_MIN = 1e11;
/** A space may stand for the `T`, and for the plus of an offset that was not escaped in the query. */
const RFC_3339 = /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d:\d\d)(?:\.(\d{1,9}))?(Z|[-+ ]\d\d:\d\d)$/i;
/** Completes a sentence that ends in "is". */
export const TIME_RULE = "a time with its zone, such as 2030-01-31T18:00:00Z, or milliseconds since 1970";

/** Milliseconds since 1970. Throws `invalid_request`, which names the parameter and its `rule`. */
export function timeOf(name: string, text: string, rule = TIME_RULE): number {
  if (/^\d{1,15}$/.test(text)) {
    if (Number(text) >= MILLISECONDS_MIN) return Number(text);
    throw new JangadaError(
      "invalid_request",
      `?${name}= counts milliseconds since 1970, and this number looks like seconds: multiply it by 1000`,
    );
  }
  const [, date, time, fraction = "", zone = ""] = RFC_3339.exec(text) ?? [];
  const local = `${date}T${time}`;
  const wholeMs = Date.parse(`${local}${zone.replace(" ", "+").toUpperCase()}`);
  // Date.parse takes the 30th of February for a day in March.
  if (Number.isNaN(wholeMs) || !new Date(`${local}Z`).toISOString().startsWith(local))
    throw new JangadaError("invalid_request", `?${name}= is ${rule}`);
  // Rounded up, so that nothing counts from before the time.
  return Math.max(0, wholeMs + Math.ceil(Number(fraction.padEnd(9, "0")) / 1e6));
}
