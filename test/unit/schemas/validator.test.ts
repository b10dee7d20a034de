/** Tests the validator's reasons, its drafts, and the limits that keep a schema or a payload from stalling a node. */
import { describe, expect, it } from "vitest";
import * as z from "zod";
import { limits } from "../../../src/base/limits/limits.ts";
import {
  commandAllowance,
  compileNew,
  faultOfMessage,
  newCompiler,
  Validators,
} from "../../../src/services/schemas/validators.ts";

const compiler = newCompiler();
const compiled = (schema: unknown, isStrict = true) =>
  compileNew(compiler, { filter: "t", text: JSON.stringify(schema), isStrict });
const messageOf = (text: string, retain = false) => ({ payload: Buffer.from(text), retain, contentType: "" });
const faultOf = (schema: unknown, text: string) => faultOfMessage(compiled(schema).validate, messageOf(text));
const times = <Item>(length: number, item: (at: number) => Item) =>
  Array.from({ length }, (_, at) => item(at));

function stepsOf(schema: unknown, value: unknown): number {
  const allowance = commandAllowance();
  expect(faultOfMessage(compiled(schema).validate, messageOf(JSON.stringify(value)), allowance)).toBeNull();
  return commandAllowance().steps - allowance.steps;
}

const NUMBER = { type: "number" };
const TAGGED = {
  oneOf: [
    { properties: { kind: { const: "move" }, speed: { type: "number" } }, required: ["kind", "speed"] },
    { properties: { kind: { const: "stop" }, seconds: { type: "number" } }, required: ["kind", "seconds"] },
  ],
};
const CLOSED = { additionalProperties: false };
const ROW = Object.fromEntries(times(9, (at) => [`f${at}`, 1]));
const CLOSED_ROW = {
  ...CLOSED,
  properties: Object.fromEntries(Object.keys(ROW).map((name) => [name, NUMBER])),
};
const TOO_MUCH_WORK = /^checking the payload takes too much work/;

describe("a reason", () => {
  it.each([
    [{ required: ["lat"] }, "{}", '"lat" is missing'],
    [{ properties: { lat: NUMBER } }, '{"lat":"secret"}', '"lat" must be number'],
    [{ properties: { "a/b": { items: { maximum: 9 } } } }, '{"a/b":[1,10]}', '"a/b.1" must be <= 9'],
    [{ properties: { at: CLOSED } }, '{"at":{"x":1}}', '"at.x" is not allowed'],
    [{ properties: { x: false } }, '{"x":1}', '"x" is not allowed'],
    [{ const: 1 }, "2", "the payload must be 1"],
    [{ const: { on: true } }, '{"on":false}', 'the payload must be {"on":true}'],
    [{ enum: ["on", "off"] }, '"dim"', 'the payload must be one of ["on","off"]'],
    [{ enum: [[1], 2] }, "[2]", "the payload must be one of [[1],2]"],
    [{ uniqueItems: true }, "[1,1]", "the payload must not have duplicate items"],
    [{ multipleOf: 0.1 }, "0.35", "the payload must be a multiple of 0.1"],
    [{ anyOf: [{ required: ["a"] }, { required: ["b"] }] }, "{}", '"a" is missing, or "b" is missing'],
    [{ if: { required: ["a"] }, else: { required: ["b"] } }, "{}", '"b" is missing'],
    [NUMBER, "1e999", "the payload must be number"],
    [NUMBER, '{"lat":', "the payload must be number, and it is not valid JSON"],
    [{ not: { const: 0 } }, "0", "the payload has a value that the schema excludes"],
    [{ pattern: "^on$" }, "off", 'the payload must match pattern "^on$", and it is not valid JSON'],
    [{ pattern: "a".repeat(61) }, '"b"', "the payload does not have the format that its pattern requires"],
    [TAGGED, '{"kind":"stop","seconds":"9"}', '"seconds" must be number'],
    [TAGGED, '{"kind":"stop"}', '"seconds" is missing'],
    [TAGGED, '{"kind":"fly"}', '"kind" must be "move", or "kind" must be "stop"'],
    [{ anyOf: [{ const: "on" }, NUMBER] }, "[]", 'the payload must be "on", or the payload must be number'],
  ])("for %j and %s is: %s", (schema, text, reason) => {
    expect(faultOf(schema, text)).toBe(reason);
  });

  it("stays short, whatever the payload's names and the number of alternatives", () => {
    expect(faultOf(CLOSED, `{"${"x".repeat(9_000)}":1}`)).toBe(`"${"x".repeat(120)}..." is not allowed`);
    expect(faultOf({ anyOf: times(100, (at) => ({ required: [`f${at}`] })) }, "{}")).toBe(
      '"f0" is missing, or "f1" is missing, or "f2" is missing, or another alternative must match',
    );
  });

  it("has no character for which an MQTT client may close its connection", () => {
    const forbidden = /[\p{Cc}\p{Cs}\p{Noncharacter_Code_Point}]/u;
    expect(faultOf(CLOSED, '{"\\u0000\\u007f\\u0085\\uffff\\ud800":1}')).not.toMatch(forbidden);
    expect(faultOf({ pattern: "^\0\n$" }, '"x"')).not.toMatch(forbidden);
  });
});

describe("a payload", () => {
  it("that is not JSON is checked as a string", () => {
    expect(faultOf({ enum: ["on"] }, "on")).toBeNull();
  });

  it.each([
    [{ type: "string" }, "12345678", null],
    [{ enum: ["1", "true"] }, "true", null],
    [{ type: "string", maxLength: 2 }, "123", "the payload must not have more than 2 characters"],
    [{ type: "integer" }, "1.5", "the payload must be integer"],
    [{ minimum: 0 }, "-5", "the payload must be >= 0"],
    [{ type: "string" }, "[1]", "the payload must be string"],
  ])("that is bare is a string only if the schema wants one: %j, %s", (schema, text, fault) => {
    expect(faultOf(schema, text)).toBe(fault);
  });

  it("that is sent as JSON keeps its type", () => {
    const message = { ...messageOf("123"), contentType: "application/json; charset=utf-8" };
    expect(faultOfMessage(compiled({ type: "string" }).validate, message)).toBe("the payload must be string");
  });

  it("that is marked as a string is checked as one", () => {
    const message = { ...messageOf("123"), contentType: "text/plain; type=string" };
    expect(faultOfMessage(compiled({ type: ["string", "number"], maximum: 5 }).validate, message)).toBeNull();
  });

  it("that is not UTF-8 is not JSON", () => {
    const message = { ...messageOf(""), payload: Buffer.from('{"city":"São Paulo"}', "latin1") };
    expect(faultOfMessage(compiled({ type: "object" }).validate, message)).toMatch(/not valid UTF-8/);
    expect(faultOfMessage(compiled(true).validate, message)).toBeNull();
  });

  it("that is empty is valid only if it clears a retained message", () => {
    const { validate } = compiled(NUMBER);
    expect(faultOfMessage(validate, messageOf("", true))).toBeNull();
    expect(faultOfMessage(validate, messageOf(""))).toMatch(/not valid JSON/);
  });

  it.each(["valueOf", "toString", "constructor", "toJSON", "__proto__", "length"])(
    "may have a field named %s",
    (name) => {
      const text = `{"${name}":{}}`;
      expect(faultOf({ const: { a: 1 } }, text)).toMatch(/must be/);
      expect(faultOf({ enum: times(30, (a) => ({ a })) }, text)).toMatch(/must be one of/);
      expect(faultOf({ const: JSON.parse(text) }, text)).toBeNull();
      expect(faultOf({ enum: [1, JSON.parse(text)] }, text)).toBeNull();
      expect(faultOf({ uniqueItems: true }, `[${text},{}]`)).toBeNull();
      expect(faultOf({ required: [name] }, "{}")).toBe(`"${name}" is missing`);
    },
  );

  it("equals a constant whatever the order of its fields", () => {
    expect(faultOf({ const: { a: 1, b: [2] } }, '{"b":[2.0],"a":1}')).toBeNull();
    expect(faultOf({ enum: [{}, "1"] }, '"1"')).toBeNull();
    expect(faultOf({ items: { enum: [{}, "1"] } }, "[1]")).toMatch(/must be one of/);
    expect(faultOf({ const: [null] }, "[1e999]")).toBe("the payload must be [null]");
  });
});

describe("a schema", () => {
  it.each([
    [undefined, { prefixItems: [NUMBER] }],
    ["https://json-schema.org/draft/2020-12/schema", { prefixItems: [NUMBER] }],
    ["https://json-schema.org/draft/2019-09/schema", { items: [NUMBER] }],
    ["http://json-schema.org/draft-07/schema#", { items: [NUMBER] }],
    ["http://json-schema.org/draft-06/schema#", { items: [NUMBER] }],
    ["http://json-schema.org/draft-04/schema#", { items: [NUMBER] }],
  ])("with the $schema %s has the tuples of its draft", ($schema, tuple) => {
    expect(faultOf({ $schema, ...tuple }, '[1,"x"]')).toBeNull();
    expect(faultOf({ $schema, ...tuple }, '["x"]')).toBe('"0" must be number');
  });

  it.each([
    ["another draft", { $schema: "http://json-schema.org/draft-03/schema#" }, /2020-12, 2019-09, 7, 6 or 4/],
    ["a list", [], /an object, true or false/],
    ["null", null, /an object, true or false/],
    ["an unknown type", { type: "float" }, /"type" must be one of/],
    ["a remote $ref", { $ref: "http://127.0.0.1:1/a.json" }, /a node fetches none/],
    ["a lookahead", { pattern: "(?=a)" }, /no lookarounds or backreferences/],
    ["a backreference", { patternProperties: { "(a)\\1": true } }, /no lookarounds or backreferences/],
    ["a huge pattern", { pattern: "a{900}b{900}" }, /is too large/],
    ["$dynamicRef", { $dynamicAnchor: "a", items: { $dynamicRef: "#a" } }, /\$dynamicRef is not supported/],
    ["an inner $async", { properties: { a: { $async: true, ...NUMBER } } }, /async/],
    ["too many bytes", { title: "x".repeat(limits.schemaBytesMax) }, /more than 65536 bytes/],
  ])("is refused for %s", (_, schema, message) => {
    expect(() => compiled(schema)).toThrow(
      expect.objectContaining({ code: "invalid_schema", message: expect.stringMatching(message) }),
    );
  });

  it("is refused if it is nested too deeply", () => {
    const text = `${'{"not":'.repeat(8_000)}{}${"}".repeat(8_000)}`;
    expect(() => compileNew(compiler, { filter: "t", text, isStrict: true })).toThrow(/cannot be used/);
  });

  it("with $async still refuses an invalid payload", () => {
    expect(faultOf({ $async: true, ...NUMBER }, "[]")).toBe("the payload must be number");
  });

  it("gets a warning for each part that has no effect", () => {
    expect(compiled({ unit: "m", type: "string", format: "iban" }).warnings).toEqual([
      'unknown keyword: "unit"',
      'the format "iban" is not checked; add a pattern to enforce it',
    ]);
    expect(compiled(NUMBER).warnings).toEqual([]);
  });

  it("shares nothing with another that has the same $id", () => {
    const $id = "https://example.com/reading";
    const [numbers, strings] = ["number", "string"].map(
      (type) => compiled({ $id, items: { $ref: "#/$defs/item" }, $defs: { item: { type } } }).validate,
    );
    expect(faultOfMessage(numbers!, messageOf("[1]"))).toBeNull();
    expect(faultOfMessage(strings!, messageOf("[1]"))).toBe('"0" must be string');
    expect(() => compiled({ $ref: $id })).toThrow(/a node fetches none/);
  });

  it("is compiled once for each revision, and passes no payload if this node cannot compile it", () => {
    const validators = new Validators();
    const schema = { filter: "t", text: '{"pattern":"(?=a)"}', isStrict: true };
    const validate = validators.of(schema, 1);
    expect(faultOfMessage(validate, messageOf("a"))).toMatch(/cannot use the topic's schema/);
    expect(validators.of(schema, 1)).toBe(validate);
    expect(validators.of(schema, 2)).not.toBe(validate);
  });
});

describe("the work for a payload", () => {
  it.each([
    ["one of 1,500 codes", { enum: times(1_500, String) }, "1499"],
    ["twelve codes of 500", { items: { enum: times(500, String) } }, times(12, String)],
    ["the last of 1,000 alternatives", { anyOf: times(1_000, (at) => ({ const: at })) }, 999],
    ["none of 1,500 fields", { properties: Object.fromEntries(times(1_500, (at) => [at, true])) }, {}],
    ["a picture of 1 MB", z.toJSONSchema(z.base64()), Buffer.alloc(1e6, "picture").toString("base64")],
    ["10,000 dates", z.toJSONSchema(z.array(z.iso.datetime())), times(10_000, (at) => new Date(at))],
    ["24,000 rows", { items: CLOSED_ROW }, times(24_000, () => ROW)],
  ])("suffices for %s", (_, schema, value) => {
    expect(faultOf(schema, JSON.stringify(value))).toBeNull();
  });

  it("does not suffice for a long text if the pattern has too many states to cache", () => {
    expect(faultOf({ pattern: "^.*\\..{1,100}$" }, ".a".repeat(500_000))).toMatch(TOO_MUCH_WORK);
  });

  it("does not explode with a pattern that backtracks", () => {
    expect(faultOf({ pattern: "^(a+)+$" }, `"${"a".repeat(5_000)}!"`)).toMatch(/must match pattern/);
  });

  it("grows linearly with uniqueItems", () => {
    const steps = (length: number) =>
      stepsOf(
        { uniqueItems: true },
        times(length, (at) => ({ at: 10_000 + at })),
      );
    expect(steps(20_000)).toBe(10 * steps(2_000));
    expect(faultOf({ uniqueItems: true }, '[{"a":1,"b":2},{"b":2,"a":1}]')).toMatch(/duplicate/);
  });

  it.each(["allOf", "anyOf", "oneOf"])("is limited if references in %s double at each level", (keyword) => {
    const level = (at: number) => ({ [keyword]: times(2, () => ({ $ref: `#/$defs/${at + 1}` })) });
    const $defs = { ...times(60, level), 60: { type: keyword === "allOf" ? "number" : "string" } };
    expect(faultOf({ $ref: "#/$defs/0", $defs }, "1")).toMatch(TOO_MUCH_WORK);
  });

  it("is limited if a schema refers to itself without end", () => {
    expect(faultOf({ $ref: "#" }, "1")).toMatch(TOO_MUCH_WORK);
  });

  it.each([{ items: { $ref: "#" } }, { uniqueItems: true }, { const: [[]] }])(
    "ends without an exception for deep nesting under %j",
    (schema) => {
      expect(faultOf(schema, "[".repeat(100_000) + "]".repeat(100_000))).toMatch(/nested too deeply/);
    },
  );

  it("does not begin if there are too many values", () => {
    const list = (length: number) => JSON.stringify(times(length, () => 0));
    expect(faultOf(true, list(limits.schemaValuesMax))).toBeNull();
    expect(faultOf(true, list(limits.schemaValuesMax + 1))).toMatch(/more than 250000 values/);
    expect(faultOf(true, JSON.stringify([",".repeat(2 * limits.schemaValuesMax)]))).toBeNull();
  });

  it("comes from an allowance that the messages of a command share", () => {
    const { validate } = compiled({ items: NUMBER });
    const shared = { steps: 5 };
    expect(faultOfMessage(validate, messageOf("[1,2,3]"), shared)).toBeNull();
    expect(faultOfMessage(validate, messageOf("[1,2,3]"), shared)).toMatch(TOO_MUCH_WORK);
  });
});
