/** Generates text from any code points. This avoids fast-check's "binary" unit, which builds and keeps a table of all 1.1 million. */
import * as fc from "fast-check";

const SURROGATES_FROM = 0xd800;
const SURROGATES = 0x800;

const character = fc.nat(0x10ffff - SURROGATES).map(
  (index) => String.fromCodePoint(index < SURROGATES_FROM ? index : index + SURROGATES),
  // This function maps a text back to its code points, so that fast-check can add its edge cases, such as __proto__.
  (text) => {
    if (typeof text !== "string" || [...text].length !== 1) throw new Error("not one character");
    const point = text.codePointAt(0)!;
    return point < SURROGATES_FROM ? point : point - SURROGATES;
  },
);

export function anyText(maxLength = 10): fc.Arbitrary<string> {
  return fc.string({ unit: character, maxLength });
}
