/** Chooses the content type of each line of an NDJSON batch. */

import { STRING_TYPE } from "../../../base/texts/string-type.ts";
import { Query } from "../request/query.ts";

/**
 * Returns a function that gives the type of line `nth`. A line has none, because it need not be JSON, unless
 * `?strings=` marks it. That has a hexadecimal digit for four lines, the first in bit 0.
 */
export function lineTypes(url: string): (nth: number) => string {
  const digits = new Query(url).one("strings");
  if (digits === undefined) return () => "";
  return (nth) => ((Number.parseInt(digits[nth >> 2] ?? "0", 16) >> (nth & 3)) & 1 ? STRING_TYPE : "");
}
