import * as fc from "fast-check";
import { expect, it } from "vitest";
import { JsonFault, mergePatch, readPatch } from "../../../src/state-machine/transactions/merge-patch.ts";

const merge = (document: string | undefined, patch: string): string =>
  mergePatch(document === undefined ? undefined : Buffer.from(document), readPatch(Buffer.from(patch)));

const isObject = (value: unknown): value is object =>
  typeof value === "object" && value !== null && !Array.isArray(value);

/** A reference merge on parsed values, following RFC 7396, section 2. */
function naive(target: unknown, patch: unknown): unknown {
  if (!isObject(patch)) return patch;
  const fields = new Map(isObject(target) ? Object.entries(target) : []);
  for (const [name, value] of Object.entries(patch)) {
    if (value === null) fields.delete(name);
    else fields.set(name, naive(fields.get(name), value));
  }
  return Object.fromEntries(fields);
}

const { value } = fc.letrec((tie) => ({
  value: fc.oneof({ maxDepth: 4 }, fc.jsonValue({ maxDepth: 1 }), {
    weight: 3,
    // Avoid `fc.dictionary`, which is slow with so few names: it generates and discards a subtree for each repeated name.
    arbitrary: fc
      .array(fc.tuple(fc.constantFrom("a", "b", "", '"', "é\n", "7"), tie("value")), { maxLength: 6 })
      .map(Object.fromEntries),
  }),
}));
const json = fc
  .tuple(value, fc.constantFrom("", " ", "\r\t"))
  .map(([it, space]) => JSON.stringify(it, null, space));

it("a merge patch gives the same result as the algorithm of RFC 7396", async () => {
  await fc.assert(
    fc.property(json, json, (document, patch) => {
      expect(JSON.parse(merge(document, patch))).toEqual(naive(JSON.parse(document), JSON.parse(patch)));
    }),
    { numRuns: 1_000 },
  );
});

it("a merge patch accepts exactly the texts that JSON.parse accepts", async () => {
  const faultOf = (read: () => unknown): unknown => {
    try {
      return void read();
    } catch (error) {
      return error;
    }
  };
  await fc.assert(
    fc.property(
      json,
      fc.nat(),
      fc.nat(2),
      fc.constantFrom("", ...'{}[]",:\\0.eE-+u\n\0'),
      (text, n, cut, put) => {
        const at = n % text.length;
        const changed = text.slice(0, at) + put + text.slice(at + cut);
        const expected = faultOf(() => JSON.parse(changed)) && expect.any(JsonFault);
        expect([faultOf(() => merge(changed, "{}")), faultOf(() => merge("{}", changed))]).toEqual([
          expected,
          expected,
        ]);
      },
    ),
    { numRuns: 2_000 },
  );
});

it.each([
  ['{"id":12345678901234567890,"t":21.0}', '{"n":1e999}', '{"id":12345678901234567890,"t":21.0,"n":1e999}'],
  ['{"9":1,"2":1}', '{"1":1}', '{"9":1,"2":1,"1":1}'],
  ['{"\\u00e9":1}', '{"é":2}', '{"\\u00e9":2}'],
  ["{}", '{"__proto__":{"a":1}}', '{"__proto__":{"a":1}}'],
  ['\ufeff{"a":null}\r\n', '\ufeff{"b":[null]}\n', '{"a":null,"b":[null]}'],
  [undefined, '{"a":{"b":null},"c":null}', '{"a":{}}'],
])("patching %j with %j preserves the original spelling and order", (document, patch, result) => {
  expect(merge(document, patch)).toBe(result);
});

it.each([
  ["[".repeat(1_000_000), "{}", "nested more than 128"],
  ["{}", '{"a":'.repeat(100_000), "nested more than 128"],
  ["{}", `{${'"a":1,'.repeat(20_000)}"a":1}`, "more than 20000 fields"],
  ['{"a":1,"a":2}', '{"a":3}', "repeats the name"],
  ['{"a":NaN}', "{}", "character 6 is unexpected"],
])(
  "input that is too deep, too large or malformed is rejected with the cause (case %#)",
  (document, patch, text) => {
    expect(() => merge(document, patch)).toThrow(text);
  },
);

it("very long strings and numbers are preserved unchanged", () => {
  const long = `"a":"${"\\n".repeat(500_000)}","b":${"1".repeat(8_000_000)}`;
  expect(merge(`{${long}}`, '{"c":1}') === `{${long},"c":1}`).toBe(true);
});
