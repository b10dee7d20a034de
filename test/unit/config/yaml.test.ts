/** Tests that a settings file is read as YAML 1.2, with its core schema. */
import { expect, it } from "vitest";
import { settingsIn, TILDE } from "../../../src/config/settings-file.ts";

const read = (text: string) => Object.fromEntries(settingsIn(Buffer.from(text), "f"));

it.each(["on", "no", "2026-03-13", "12:30", "1_000", "0b11", "-0x1", "::1"])("%s is a string", (text) => {
  expect(read(`a: ${text}`)).toEqual({ a: text });
});

it.each([
  ["010", 10],
  ["0o10", 8],
  ["0x10", 16],
  ["1e3", 1_000],
  ["9007199254740993", 2 ** 53],
  ["True", true],
  ["!!str 010", "010"],
  ["", null],
  ["null", null],
  ["~", TILDE],
  ["[\n  x,\n]", ["x"]],
])("%j has the value of the core schema", (text, value) => {
  expect(read(`a: ${text}`)).toEqual({ a: value });
});

it("an alias is resolved, and << is an ordinary key", () => {
  expect(read("a: &a {b: 1}\n<<: *a")).toEqual({ a: { b: 1 }, "<<": { b: 1 } });
});

const doubling = Array.from({ length: 40 }, (_, at) => `a${at + 1}: &a${at + 1} [*a${at}, *a${at}]`);

it.each([
  ["a: 1\nb: 2\na: 3", "duplicated mapping key at line 3"],
  ["a: 1\n\tb: 2", "it is indented with a tab at line 2"],
  ["a: 1\nb: *.example", /alias at line 2; .*needs quotes/],
  ["---\na: 1\n# ---\n---\n\nb: 2", "a second document begins at line 4"],
  ["a: &a [*a]", "once its aliases are written out"],
  [`a0: &a0 x\n${doubling.join("\n")}`, "once its aliases are written out"],
])("an invalid file is refused with the cause (%#)", (text, cause) => {
  expect(() => read(text)).toThrow(cause);
});
