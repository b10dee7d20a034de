import { expect, it } from "vitest";
import { parseCondition } from "../../../src/base/fields/syntax.ts";
import { holds } from "../../support/fields.ts";

const PAYLOAD = `{"id":7,"big":9007199254740993,"code":"007","model":"Acurite 609","state":"ON","t":-18.5,
  "gone":null,"a=b":1,"e":[{"n":"t","v":3}],"list":[]}`;

it.each([
  ...["id=7", "id == 7.0", "id != 8", "id<=7", "id>=7", "t > -19", "t<-15"].map((it) => [it, true] as const),
  ...["id<7", "id>7", "t>-15", "big = 9007199254740992", 'code = "7"', "gone != null"].map(
    (it) => [it, false] as const,
  ),
  ["big = 9007199254740993", true],
  ['code = "007"', true],
  ["model = Acurite 609", true],
  ["model = 'Acurite 609'", true],
  ["state = on", true],
  ['["a=b"] = 1', true],
  ["e[n=t].v > 2", true],
  ["missing != 1", null],
  ["model > 1", null],
  ["list = 1", null],
] as const)("the condition %s evaluates to %s", (text, outcome) => {
  expect(holds(Buffer.from(PAYLOAD), parseCondition(text, Error))).toBe(outcome);
});

it.each(["< 80", "(value) < 80"])("the condition %s compares the whole payload", (text) => {
  const outcomes = ["21", "85", "{}"].map((payload) =>
    holds(Buffer.from(payload), parseCondition(text, Error)),
  );
  expect(outcomes).toEqual([true, false, null]);
});
