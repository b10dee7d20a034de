import * as fc from "fast-check";
import { expect, it } from "vitest";
import { fieldValueAt } from "../../../src/base/fields/scanner.ts";

const at = (text: string, ...path: string[]): string | null => fieldValueAt(Buffer.from(text), path);
const idOf = (written: string): string | null => at(`{"id":${written}}`, "id");
const TEXT = fc.string({ unit: fc.constantFrom(...'a1 é😀"\\\n,:{}[]') });

it("JSON field extraction returns the same text for equal values, and different text for different values", () => {
  const classes = [
    ["1500", "1500.0", "1.5e3", "15E+2", "150000e-2"],
    ["0", "-0", "0.00"],
    ["0.015", "15e-3"],
    ['"é/"', '"\\u00e9\\/"'],
    ...["15", "1050", "-1500", '"1500"', '""', "9007199254740992", "9007199254740993"].map((it) => [it]),
  ].map((equal) => [...new Set(equal.map(idOf))]);
  expect(classes.filter(({ length }) => length > 1)).toEqual([]);
  expect(new Set([null, ...classes.flat()]).size).toBe(classes.length + 1);
});

it("JSON field extraction returns null unless the path leads to a complete string or number", () => {
  for (const written of ["null", "true", "{}", "[1]", "nan", "", '"\\x"', `"${"x".repeat(2_000)}"`])
    expect(idOf(written), written).toBeNull();
  for (const text of ["", "7", '{"id":12', '{"a":{"id":1}}', '{"i":1,"idx":1}', '["id",1]', "[".repeat(1e5)])
    expect(at(text, "id")).toBeNull();
});

it("JSON field extraction tolerates firmware quirks: a byte order mark, -inf and a trailing NUL", () => {
  expect(at('\ufeff {"t":-inf,"\\u0069d":7}\0', "id")).toBe(idOf("7"));
});

it("JSON field extraction finds a field in any document, and never returns a wrong value from a truncated one", async () => {
  const id = fc.oneof(TEXT, fc.double({ noNaN: true, noDefaultInfinity: true }));
  await fc.assert(
    fc.property(fc.jsonValue({ maxDepth: 3 }), TEXT, id, fc.nat(), (other, key, value, number) => {
      const text = JSON.stringify(
        { other, list: [other, { [`${key}x`]: other, [key]: value }] },
        null,
        number % 3,
      );
      const expected = idOf(JSON.stringify(value));
      expect(expected).not.toBeNull();
      expect(at(text, "list", "1", key)).toBe(expected);
      expect([null, expected]).toContain(at(text.slice(0, number % text.length), "list", "1", key));
    }),
  );
});
