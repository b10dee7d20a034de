/** The rule by which the compatibility check passes or fails a count. */
import { expect, it } from "vitest";
import { bad, good, judge } from "../../load/campaigns/compatibility/verdict.js";

function releases(first: number, second: number): Map<string, number> {
  return new Map(Object.entries({ "1.0.0": first, "1.1.0": second }));
}

it("passes a count that is as good as that of the best release", () => {
  expect(judge(good("stored", 30), releases(30, 7))).toEqual({ passes: true, text: "ok" });
  expect(judge(bad("refused", 0), releases(0, 0))).toEqual({ passes: true, text: "ok" });
});

it("fails a count that is worse than in any one release, and names the release", () => {
  expect(judge(good("stored", 29), releases(30, 7))).toEqual({ passes: false, text: "WORSE than 1.0.0" });
  expect(judge(bad("repeats", 1), releases(1, 0))).toEqual({ passes: false, text: "WORSE than 1.1.0" });
});

it("with a tolerance, passes a count up to that fraction and fails it beyond", () => {
  const tolerance = 0.25;
  const counts = [
    ...[75, 74].map((value) => good("kept", value, { tolerance })),
    ...[125, 126].map((value) => bad("written", value, { tolerance })),
  ];
  expect(counts.map((count) => judge(count, releases(100, 100)).passes)).toEqual([true, false, true, false]);
});

it("with a deliberate difference from one release, gives the reason and still compares with the other", () => {
  const deliberate = { release: "1.0.0", reason: "It inherits the setting." };
  const verdicts = [2, 1].map((hours) => judge(good("hours", hours, { deliberate }), releases(24, 2)));
  expect(verdicts).toEqual([
    { passes: true, text: "deliberate", reason: deliberate.reason },
    { passes: false, text: "WORSE than 1.1.0" },
  ]);
});

it("fails a program that has no count for a release, or achieves nothing on any build", () => {
  const notMeasured = { passes: false, text: "NOT MEASURED" };
  expect(judge(good("stored", 30), releases(Number.NaN, 30))).toEqual(notMeasured);
  expect(judge(good("stored", 0), releases(0, 0))).toEqual(notMeasured);
});
