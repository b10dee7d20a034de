/** Chooses the content type of each line of an NDJSON batch. */

import { STRING_TYPE } from "../../../base/texts/string-type.ts";

const STRINGS = /;\s*strings=([\da-f]+)/i;

/**
 * Returns a function that gives the type of line `nth`. A line has none, because it need not be JSON, unless the
 * parameter `strings` of the batch's type marks it. That has a hexadecimal digit for four lines, the first in bit 0.
 */
export function lineTypes(batchType: string): (nth: number) => string {
  const digits = STRINGS.exec(batchType)?.[1];
  if (digits === undefined) return () => "";
  return (nth) => ((Number.parseInt(digits[nth >> 2] ?? "0", 16) >> (nth & 3)) & 1 ? STRING_TYPE : "");
}
