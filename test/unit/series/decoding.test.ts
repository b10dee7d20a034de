/** Tests that the fast decoders for fields and timestamps give the same results as the general decoders. */
import * as fc from "fast-check";
import { expect, it, vi } from "vitest";
import { FieldValue, meets } from "../../../src/base/fields/field-value.ts";
import { FieldScanner } from "../../../src/base/fields/scanner.ts";
import { parseCondition } from "../../../src/base/fields/syntax.ts";
import { stringOf } from "../../../src/base/fields/tokens.ts";
import { fromUnixTime, parseDeviceTime } from "../../../src/base/readings/device-time.ts";
import {
  buildMessageProperties,
  EMPTY_PROPERTIES,
  TIME_PROPERTY,
  timeProperties,
  timePropertyIn,
  wholeTimePropertyIn,
} from "../../../src/state-machine/message-properties.ts";
import { LayoutScanner } from "../../../src/store/series/layout-scanner.ts";
import { sample } from "../../support/effort.ts";

const text = fc.oneof(
  fc.string({ unit: fc.constantFrom(...'""\\ \nn1é\x7f'), maxLength: 5 }),
  fc.nat(300).map((length) => "7".repeat(length)),
);

it("the fast field decoder matches the general one, also for malformed or truncated values", async () => {
  const property = fc.property(text, fc.nat(1), (written, beyond) => {
    const bytes = Buffer.from(written);
    const expected = written.startsWith('"') ? stringOf(written.trim()) : written.trim();
    expect(new FieldValue(bytes, 0, bytes.length + beyond).text).toBe(expected);
  });
  await fc.assert(property, { numRuns: 2_000 });
});

it("the parser of device timestamps handles every precision, decimal separator and offset format", async () => {
  const offsets = { "": 0, Z: 0, " utc": 0, "+02": 120, "-0330": -210, " +05:45": 345 };
  const precisions = fc.constantFrom([16, 60_000], [19, 1_000], [21, 100], [23, 1], [26, 1]);
  const times = fc.integer({ min: 2e11, max: 5e12 });
  const property = fc.property(
    times,
    precisions,
    fc.constantFrom(".", ","),
    (timeMs, [length, unitMs], mark) => {
      const written = new Date(timeMs).toISOString().replace("Z", "999").replace(".", mark).slice(0, length);
      for (const [offset, minutes] of Object.entries(offsets))
        expect(parseDeviceTime(written + offset)).toBe(timeMs - (timeMs % unitMs) - 60_000 * minutes);
    },
  );
  await fc.assert(property, { numRuns: 300 });
});

it("timePropertyIn finds the first jangada-time among any user properties", async () => {
  const pairs = fc.array(fc.tuple(fc.constantFrom(TIME_PROPERTY, "jangada-timer", "jangada-tame"), text));
  const property = fc.property(pairs, fc.constantFrom(0, 1), (userProperties, payloadFormat) => {
    const bytes = buildMessageProperties({ ...EMPTY_PROPERTIES, payloadFormat, userProperties });
    expect(timePropertyIn(bytes)).toBe(userProperties.find(([name]) => name === TIME_PROPERTY)?.[1] ?? null);
  });
  await fc.assert(property, { numRuns: 500 });
});

it("a jangada-time that is read as a whole number gives the same time as its text", async () => {
  let wholes = 0;
  const digits = fc.string({ unit: fc.constantFrom(..."0111234567899."), maxLength: 17, size: "max" });
  const pairs = fc.array(fc.tuple(fc.constantFrom(TIME_PROPERTY, "jangada-tame"), digits), { maxLength: 2 });
  const property = fc.property(pairs, fc.constantFrom(0, 1), (userProperties, payloadFormat) => {
    const own = buildMessageProperties({ ...EMPTY_PROPERTIES, payloadFormat, userProperties });
    // The bytes behind the properties look like a timestamp too.
    const bytes = Buffer.concat([Buffer.from("x"), own, timeProperties(1e12)]);
    const number = wholeTimePropertyIn(bytes, 1, 1 + own.length);
    if (number === null) return;
    wholes += 1;
    expect(number).toBe(Number(timePropertyIn(own) ?? Number.NaN));
    expect(fromUnixTime(number)).toBe(parseDeviceTime(timePropertyIn(own)!));
  });
  await fc.assert(property, { numRuns: 1_000 });
  expect(wholes).toBeGreaterThan(50);
});

it("a value without a text meets no condition", () => {
  for (const written of ["{}", "[1]", '"\\x"', '"1'])
    for (const condition of ["v > -1", "v <= 1", "v = 1", "v != 1"]) {
      const value = new FieldValue(Buffer.from(written), 0, written.length);
      expect([value.text, meets(value, parseCondition(condition, Error))]).toEqual([null, null]);
    }
});

/** Parts of payloads, in which `#` stands for a number and `$` for the content of a string. */
const FRAGMENTS = [
  ...'{}[],: "#$\\\0',
  '"a":',
  '"b":',
  '"1":',
  '"$"',
  '"a":#,',
  '"b":"$"',
  "null",
  "e",
  "\ufeff",
];
const USUAL_LAYOUTS = ['{"a":#,"b":"$"}', '{"a":{"b":#,"a":[#,"$"]},"b":#e#}\0', "#", '"$"', '[#,{"a":#}]'];
const PATHS = [[], ["a"], ["b"], ["a", "b"], ["a", "a", "1"], ["0"], ["1", "a"], ["1"]];

it("the scanner that reuses layouts finds the same fields as the general one, also in malformed payloads", async () => {
  const edits = fc.array(fc.tuple(fc.nat(40), fc.nat(2), fc.constantFrom("", ...FRAGMENTS)), {
    maxLength: 3,
  });
  const layout = fc
    .tuple(fc.constantFrom(...USUAL_LAYOUTS), edits)
    .map(([usual, some]) =>
      some.reduce((it, [at, cut, put]) => it.slice(0, at) + put + it.slice(at + cut), usual),
    );
  const filling = fc.constantFrom(
    "1",
    "1",
    "-20.5",
    "007",
    "",
    "a",
    "b",
    "é",
    "1,2",
    "}",
    '"',
    "\\",
    " ",
    "\0",
    "/",
  );
  const payloads = fc.array(fc.tuple(fc.nat(1), fc.array(filling, { minLength: 2, maxLength: 2 })), {
    minLength: 12,
  });
  const describe = (value?: FieldValue) => value && [value.text, value.number, value.end - value.start];
  const property = fc.property(layout, layout, payloads, (one, other, all) => {
    const scanner = new LayoutScanner(PATHS);
    for (const [which, [number = "", string = ""]] of all) {
      const payload = Buffer.from((which ? one : other).replaceAll("#", number).replaceAll("$", string));
      const bytes = Buffer.concat([Buffer.from('"1'), payload, Buffer.from('1"}')]);
      const found = scanner.scan(bytes, 2, 2 + payload.length).map(describe);
      expect(found).toEqual(PATHS.map(new FieldScanner(PATHS).scan(payload)).map(describe));
    }
  });
  await fc.assert(property, { numRuns: sample(300, 50_000) });
});

it("payloads that alternate between two layouts need the general scanner only once for each", () => {
  const scans = vi.spyOn(FieldScanner.prototype, "scan");
  const scanner = new LayoutScanner([["a", "v"]]);
  for (let nth = 0; nth < 100; nth += 1) {
    const payload = Buffer.from(
      nth % 2 ? `{"a":{"v":${nth}}}` : `{"at":"T${nth}","a":{"u":-1.5,"v":${nth}}}`,
    );
    expect(scanner.scan(payload, 0, payload.length)[0]?.number).toBe(nth);
  }
  expect(scans).toHaveBeenCalledTimes(2);
  scans.mockRestore();
});
