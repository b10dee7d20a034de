/** Tests that the JSON field scanner, which finds many paths in one scan, gives the same results as release 1.0.0. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { comparableOf, meets } from "../../../src/base/fields/field-value.ts";
import { FieldScanner } from "../../../src/base/fields/scanner.ts";
import { parseCondition, parseField } from "../../../src/base/fields/syntax.ts";
import { ANALYSED_CHARACTERS_MAX } from "../../../src/base/readings/fields.ts";
import { sample } from "../../support/effort.ts";
import * as reference from "./reference-scanner.ts";

/** Usually picks one of a few common items, so that paths match keys and keys repeat. */
const mostly = (common: string[], rare: string[]): fc.Arbitrary<string> =>
  fc.oneof({ weight: 5, arbitrary: fc.constantFrom(...common) }, fc.constantFrom(...rare));

const NUMBERS = [
  "1.0",
  "1e0",
  "-0",
  "0",
  ".5",
  "1.",
  "-12.75",
  "9007199254740992",
  "9007199254740993",
  "1e999",
];
const WORDS = ['"1"', '"1 V"', '"1,5"', '""', '"é"', "on", "true", "null", "nan"];
// "Aa" and "BB" have the same hash.
const KEY = mostly(["a", "b"], ["0", "", "é", "\\u0061", "a\\x", '\\"', "Aa", "BB"]);
const SCALAR = mostly(["1", "2", '"x"'], [...NUMBERS, ...WORDS, '"\\x"', '"],\\""', "", "1[2]"]);
const STEP = mostly(
  ['["a"]', '["b"]', "[0]", "[1]", "[a=1]", "[b=2]"],
  ['[""]', '["é"]', '["Aa"]', '["BB"]', "[00]", "[0=1]", "[a=x]", "[a=1.0]", '[a="1"]', "[b=on]"],
);
const PATH = fc.array(STEP, { maxLength: 4 }).map((steps) => steps.join("") || "(value)");
const CONDITIONS = [
  ...["1", "x", ...NUMBERS, ...WORDS].map((operand) => `= ${operand}`),
  ...["!= 1", "!= x", "< 1", "<= 1", "> 1", ">= 1"],
].map((text) => parseCondition(text, Error));

function json(depth: number): fc.Arbitrary<string> {
  if (depth === 0) return SCALAR;
  const inner = json(depth - 1);
  const member = fc.tuple(KEY, inner).map(([key, value]) => `"${key}":${value}`);
  const list = (item: fc.Arbitrary<string>) => fc.array(item, { maxLength: 4 });
  return fc.oneof(
    SCALAR,
    list(member).map((all) => `{${all}}`),
    list(inner).map((all) => `[${all}]`),
  );
}

/** Generates damaged JSON, with bytes inserted, replaced or cut off. Inserted text is encoded as Latin-1. */
const PAYLOAD = fc
  .tuple(
    mostly([""], [" ", "\ufeff"]),
    json(4),
    fc.array(
      fc.tuple(
        fc.nat(),
        fc.constantFrom(0, 0, 0, 1, 1, 9_999),
        fc.constantFrom("", ...'{}[],:"\\  \n\0x\xff', "\xef\xbb\xbf"),
      ),
      { maxLength: 2 },
    ),
  )
  .map(([prefix, text, edits]) => {
    const bytes = [...Buffer.from(prefix + text)];
    for (const [at, removed, added] of edits)
      bytes.splice(at % (bytes.length + 1), removed, ...Buffer.from(added, "latin1"));
    return Uint8Array.from(bytes);
  });

/** Compares all results, and returns how many nested fields were found. */
function compare(names: readonly string[], payloads: readonly Uint8Array[]): number {
  const paths = names.map((name) => parseField(name, Error));
  const scanner = new FieldScanner(paths);
  let nested = 0;
  for (const payload of payloads) {
    const fields = scanner.scan(payload);
    const first = new Map([...scanner.firstValues(payload)].map(([path, it]) => [JSON.stringify(path), it]));
    for (const path of paths) {
      const name = JSON.stringify(path);
      const same = (actual: unknown, expected: unknown): void => {
        if (!Object.is(actual, expected)) expect(actual, `${name} in ${Buffer.from(payload)}`).toBe(expected);
      };
      const value = fields(path);
      same(value?.number ?? null, reference.numberAt(payload, path));
      same(value?.text ?? null, reference.textAt(payload, path));
      // Skip the empty path, which means the whole payload, because request-reply never matches on the whole payload.
      if (path.length > 0) same(first.get(name)?.canonical() ?? null, reference.fieldValueAt(payload, path));
      if (value === undefined) continue;
      if (path.length > 1) nested += 1;
      for (const condition of CONDITIONS) {
        const expected = reference.holds(payload, { ...condition, path });
        same(meets(value, condition), expected);
        if (value.text !== null) same(meets(comparableOf(value.text), condition), expected);
      }
    }
  }
  return nested;
}

it("the JSON field scanner gives the same results as release 1.0.0 for valid and damaged payloads", async () => {
  const numRuns = sample(200, 2_000);
  const names = fc.array(PATH, { minLength: 1, maxLength: 60, size: "max" });
  let nested = 0;
  await fc.assert(
    fc.property(names, fc.array(PAYLOAD, { minLength: 20, maxLength: 20 }), (paths, payloads) => {
      nested += compare(paths, payloads);
    }),
    { seed: 1, numRuns, plugins: [fc.unbiased()] },
  );
  expect(nested).toBeGreaterThan(numRuns);
});

it("the JSON field scanner gives the same results as release 1.0.0 for repeated keys, overlapping paths and size limits", () => {
  const texts = [
    '{"a":{"b":1},"a":{"c":2}}',
    '{"a":{"b" 1},"a":{"b":2},"b":3}',
    '{"a":{"b":1}x,"b":3}',
    '[{"a":1,"b":2,"c":3},{"a":1},{"b":2,"c":4}]',
    ...[1_022, 1_023].map((length) => `{"b":"${"x".repeat(length)}"}`),
    ...[0, 1].map((more) => '{"b":1}'.padEnd(ANALYSED_CHARACTERS_MAX + more)),
  ];
  compare(
    ["(value)", "a", "a.b", "a.c", "b", "[0].c", "[a=1].c", "[b=2].c"],
    texts.map((it) => Buffer.from(it)),
  );
});

it("the JSON field scanner gives the same results as release 1.0.0 for paths too long for its cache", () => {
  const keys = ["a", "b", "c"];
  const members = keys.map((key) => `"${key}":${'{"x":0,"x":'.repeat(500)}1${"}".repeat(500)}`);
  const payload = Buffer.from(`{${members}}`);
  expect(
    compare(
      keys.map((key) => key + ".x".repeat(500)),
      [payload, payload],
    ),
  ).toBe(6);
});
