/** Tests that the form of an alarm rule loses none of the rule's settings. */
import { expect, it } from "vitest";
import { settingsOfForm, valuesOfRule } from "../../../clients/dashboard/src/alarms/rule-values.ts";
import type { AlarmRule } from "../../../clients/js/src/wire.ts";

const EMPTY = { silent: null, when: null, for: null, until: null, where: [] };

it.each<[Partial<AlarmRule>, string]>([
  [{ when: "t>8", until: "t<6", for: "10m" }, "above"],
  [{ when: "< 3" }, "below"],
  [{ when: "[n=temp].v > 8" }, "above"],
  [{ when: 'state = "a b"', until: "state = ok" }, "equal"],
  [{ when: "state = is missing" }, "equal"],
  [{ when: "t is missing", for: "30m" }, "missing"],
  [{ when: "is missing", for: "30m" }, "missing"],
  [{ silent: "2h", where: ["room = bed and bath", "id=7"] }, "silent"],
  [{ when: "t >= 8" }, "condition"],
  [{ when: "state != ok" }, "condition"],
  [{ when: "leak > false" }, "condition"],
  [{ when: "t > 8", until: "t <= 6" }, "condition"],
  [{ when: "t > 8", until: "door < 1" }, "condition"],
])("%j opens as %s, and changing its filter changes nothing else", (settings, expected) => {
  const rule = { name: "r", filter: "a", ...EMPTY, ...settings };
  const { kind, fields } = valuesOfRule(rule);
  const saved = settingsOfForm(kind, (name) => (name === "filter" ? "b" : (fields[name] ?? "")), rule);
  expect([kind, { name: "r", ...EMPTY, ...saved }]).toEqual([expected, { ...rule, filter: "b" }]);
});
