/** Tests how the dashboard reads and creates alarm rules. The results are checked with the node's own parser. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { settingsOf, suggestRuleName, thresholdsOf } from "../../../clients/dashboard/src/alarms/rules.ts";
import { suggestionsOf } from "../../../clients/dashboard/src/board/suggestions.ts";
import { parsePin } from "../../../clients/dashboard/src/pins.ts";
import { unavailableFields } from "../../../clients/dashboard/src/topic/current.ts";
import { FieldScanner } from "../../../src/base/fields/scanner.ts";
import { numericFieldsOf, WHOLE } from "../../../src/base/readings/fields.ts";
import { isConsumerName } from "../../../src/base/topic-names/topic-name.ts";
import { Criteria } from "../../../src/state-machine/alarms/criteria.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";

const RULE = { name: "r", filter: "a/+", silent: null, when: null, for: null, until: null, where: [] };
const levelsOf = (pin: string, when: string | null, until: string | null = null) =>
  thresholdsOf([{ ...RULE, when, until }], parsePin(pin)).flatMap((one) => [one.raisesAt, one.clearsAt]);

it("draws a threshold in the unit of the readings", () => {
  const rule = { ...RULE, when: "> 1.5 kW", until: "< 900" };
  expect(thresholdsOf([rule], parsePin("a/b"), "W")).toMatchObject([{ raisesAt: 1_500, clearsAt: 900 }]);
  expect(thresholdsOf([rule], parsePin("a/b"), "°C")).toEqual([]);
});

it.each([
  ["a/b#t", "t>=-1.5", "t < -3", [-1.5, -3]],
  ["+/b#t", "t < 0", "other > 3", [0, null]],
  ["a/b", "> 8 W", null, [8, null]],
  ['a/b#air["PM 2"][0]', "air.PM 2.0 > 8", null, [8, null]],
  ["a/b#t", "t = 8", null, []],
  ["a/b#t", 't = "t>8"', null, []],
  ["a/b#t", "x.t > 8", null, []],
  ["a/b#t", null, null, []],
  ["a/b/c#t", "t > 8", null, []],
  ["a/b#t#?kind=counter", "t > 8", null, []],
])("the chart %s draws the alarm rule 'when %s until %s' as thresholds at %j", (pin, when, until, levels) => {
  expect(levelsOf(pin, when, until)).toEqual(levels);
});

it.each(["7", '{"a":{"b":[7]}}', '{"<a> = \\"b\\"":7}', '{"(value)":7}', '{"é.1":"7 °C"}'])(
  "an alarm rule created from a chart of the payload %s matches that payload",
  (text) => {
    const [field = ""] = numericFieldsOf(text).keys();
    const form: Record<string, string> = { field: field === WHOLE ? "" : field, value: " 9", until: "11" };
    const { when, until } = settingsOf("below", (name) => form[name] ?? "");
    const criteria = new Criteria({ filter: "a/+", where: [], when: when!, until: until!, forMs: 0 });
    const payload = Buffer.from(text);
    const fields = new FieldScanner(criteria.paths).scan(payload);
    expect(criteria.read({ payload, retain: false }, fields, NEWEST_CLUSTER_VERSION)?.verdict).toBe("holds");
    expect(levelsOf(`a/b#${field}`, when!, until!)).toEqual([9, 11]);
  },
);

it("the node accepts every alarm rule name that the dashboard suggests", async () => {
  expect(suggestRuleName({ topic: "Câmara fria/+", field: "air.temp_C" }, "above")).toBe(
    "camara-fria-temp-c-high",
  );
  const text = fc.string({ unit: fc.constantFrom(..."aZ7é_-./+ <[房"), maxLength: 300, size: "max" });
  await fc.assert(
    fc.property(text, text, (topic, field) => isConsumerName(suggestRuleName({ topic, field }, "below"))),
  );
});

it("alarm topics are not suggested as charts", () => {
  const value = { fields: [{ path: "value", value: "7", changes: true }] };
  const rows = ["$alarms/r/a", "a"].map((name) => ({ name, published: 2, value }));
  expect(suggestionsOf(rows as never, [])).toEqual(["a#value"]);
});

it.each([
  ["plug#power", "unavailable", ["power"]],
  ["plug", '"unknown"', [WHOLE]],
  ["plug#power#?also=volts", '{"power":5,"volts":null}', ["volts"]],
  ["plug#power#?where=id%3D7", "unavailable", ["power"]],
  ["plug#power#?where=id%3D7", '{"id":8,"power":null}', []],
  ["plug#power", '{"battery":80}', []],
  ["plug#power", "", []],
  ["+#power", "unavailable", []],
])("for the chart %s, the payload %s makes %j unavailable", (pin, payload, fields) => {
  expect(unavailableFields({ topic: "plug", payload }, parsePin(pin))).toEqual(fields);
});
