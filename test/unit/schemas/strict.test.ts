/** Tests that a strict schema is enforced as it is written or refused, and that an older one keeps its meaning. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { compileNew, faultOfMessage, newCompiler } from "../../../src/services/schemas/validators.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { envelopeOf } from "../commands/arbitrary-command.ts";
import { Driver } from "../state-machine/driver.ts";

const compiler = newCompiler();
const compiled = (schema: unknown, isStrict = true) =>
  compileNew(compiler, { filter: "t", text: JSON.stringify(schema), isStrict });

function accepting(schema: unknown, isStrict = true): (value: unknown) => boolean {
  const { validate } = compiled(schema, isStrict);
  return (value) => {
    const payload = Buffer.from(JSON.stringify(value));
    return faultOfMessage(validate, { payload, retain: false, contentType: "application/json" }) === null;
  };
}

const draft = (number: number) => `http://json-schema.org/draft-0${number}/schema#`;
const LIST = { definitions: { list: { type: "array" } }, $ref: "#/definitions/list" };

describe("a mistake", () => {
  it.each([
    [{ type: "object", requried: ["a"] }, '"requried" is not a keyword; did you mean "required"?'],
    [{ properties: { a: { type: "number", max: 9 } } }, 'at #/properties/a, "max" is not a keyword'],
    [
      { anyOf: [{ min_length: 1 }] },
      'at #/anyOf/0, "min_length" is not a keyword; did you mean "minLength"?',
    ],
    [{ $defs: { a: { Type: "string" } } }, 'did you mean "type"?'],
    [{ items: { ref: "#" } }, 'did you mean "$ref"?'],
    [{ lat: 38.7, lon: -9.1 }, '"lat" is not a keyword, and no keyword restricts the payload'],
    [{ title: "Fix the door", column: "todo" }, '"column" is not a keyword'],
    [{ properties: { at: { lat: { type: "number" } } } }, 'at #/properties/at, "lat" is not a keyword'],
    [{ $ref: "#/components/C", components: { C: { requried: [] } } }, 'at #/components/C, "requried"'],
    [{ type: "string", nullable: true }, '"nullable" is not a keyword; add "null"'],
    [{ $schema: draft(7), ...LIST, maxItems: 1 }, 'this draft ignores "maxItems" beside "$ref"'],
    [{ $schema: draft(7), prefixItems: [true] }, '"prefixItems" is a keyword of another draft'],
  ])("in %j is refused: %s", (schema, reason) => {
    expect(() => compiled(schema)).toThrow(reason);
    expect(() => compiled(schema, false)).not.toThrow();
  });

  it.each([
    true,
    {},
    { description: "Anything" },
    { $schema: "https://json-schema.org/draft/2020-12/schema", unit: "m" },
    {
      type: "number",
      example: 1,
      comment: "",
      note: "",
      unit: "m",
      "x-max": 1,
      javaType: "Id",
      nullable: false,
    },
    { properties: { requried: true, max: { default: { requried: 1 }, examples: [{ max: 1 }] } } },
    { $schema: draft(7), ...LIST, description: "A list" },
    { ...LIST, maxItems: 1 },
  ])("is not found in %j", (schema) => {
    expect(() => compiled(schema)).not.toThrow();
  });
});

it.each([
  ["date-time", "2030-01-31T18:00:00+01:00", "yesterday"],
  ["date", "2028-02-29", "2030-02-29"],
  ["time", "18:00:00Z", "25:00:00Z"],
  ["duration", "PT5M", "5m"],
  ["email", "ana@example.org", "ana"],
  ["hostname", "example.org", "a b"],
  ["ipv4", "10.0.0.1", "10.0.0.256"],
  ["ipv6", "::1", "::g"],
  ["uri", "https://example.org/?a", "example.org"],
  ["uri-reference", "../a", "\\a"],
  ["uuid", "3e4666bf-d5e5-4aa7-b8ce-cefe41c7568a", "3e4666bf"],
])("the format %s is enforced only by a strict schema", (format, valid, invalid) => {
  expect([valid, invalid, 7].map(accepting({ format }))).toEqual([true, false, true]);
  expect(accepting({ format }, false)(invalid)).toBe(true);
});

it("draft 4 has its own exclusive limits, and is refused before cluster version 13", () => {
  const schema = { $schema: draft(4), id: "https://example.org/reading", maximum: 5, exclusiveMaximum: true };
  expect([4, 5].map(accepting(schema))).toEqual([true, false]);
  expect(() => compiled(schema, false)).toThrow("once all nodes are upgraded");
});

describe("a pattern", () => {
  const ATOMS = [
    ...[
      ".",
      "\\s",
      "\\S",
      "\\w",
      "\\d",
      "\\b",
      "a",
      "\\.",
      "[.]",
      "[^\\s]",
      "[\\S\\r]",
      "[\\b]",
      "[^]",
      "[a\\]]",
    ],
    ...[
      "\\p{Script=Greek}",
      "\\P{L}",
      "\\p{Letter}",
      "[\\p{Emoji_Presentation}\\d]",
      "(?s:.)",
      "(?s:(?-s:.))",
      "(s|.)",
    ],
  ];
  const CHARACTERS = [..."as1. \t\n\r\v\b]λЖ😀\u00a0\u2028\ufeff"];

  it("matches what it matches in JavaScript", async () => {
    const part = fc.tuple(fc.constantFrom(...ATOMS), fc.constantFrom("", "+", "?"));
    const patterns = fc
      .array(part, { minLength: 1, maxLength: 2 })
      .map((parts) => `^${parts.map(([atom, times]) => `(?:${atom})${times}`).join("")}$`);
    const texts = ["", ...CHARACTERS, ...CHARACTERS.map((character) => `a${character}`)];
    const agrees = (pattern: string): void =>
      expect(texts.filter(accepting({ pattern }))).toEqual(
        texts.filter((text) => new RegExp(pattern, "u").test(text)),
      );
    for (const atom of ATOMS) agrees(`^${atom}$`);
    await fc.assert(fc.property(patterns, (pattern) => void agrees(pattern)));
  });

  it("may still use what only RE2 knows", () => {
    expect(["λ", "a", "1"].map(accepting({ pattern: "^[\\p{Greek}[:alpha:]]$" }))).toEqual([
      true,
      true,
      false,
    ]);
  });

  it("of an older schema keeps RE2's meaning", () => {
    expect(accepting({ pattern: "^.+$" }, false)("a\r")).toBe(true);
  });
});

it("a schema becomes strict only when it is set at cluster version 13, and its record says so", () => {
  const driver = new Driver();
  const set = (clusterVersion: number, ...filters: string[]) => {
    const set = filters.map((filter) => ({ filter, text: "{}" }));
    driver.applyEnvelope({
      ...envelopeOf({ kind: "adopt-behaviour", clusterVersion }, { kind: "change-schemas", set, remove: [] }),
      ...{ origin: String(clusterVersion), sequence: 1, schemaRevision: driver.machine.schemas.revision },
    });
  };
  set(12, "again", "old");
  set(13, "again", "new");
  driver.checkpoint();
  const stored = Machine.load(driver.records()).schemas.all();
  expect(stored.map(({ filter, isStrict }) => `${filter} ${isStrict}`)).toEqual([
    "again true",
    "new true",
    "old false",
  ]);
});
