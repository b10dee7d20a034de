/** Tests how the compatibility campaign decides whether this build measures worse than earlier releases. */
import { expect, it } from "vitest";
import { bad, good, judge } from "../../load/campaigns/compatibility/verdict.js";

function releases(first: number, second: number): Map<string, number> {
  return new Map(Object.entries({ "1.0.0": first, "1.1.0": second }));
}

it("the compatibility check passes a measurement that is as good as in the best release", () => {
  expect(judge(good("stored", 30), releases(30, 7))).toEqual({ passes: true, text: "ok" });
  expect(judge(bad("refused", 0), releases(0, 0))).toEqual({ passes: true, text: "ok" });
});

it("the compatibility check fails a measurement that is worse than in any release, and names that release", () => {
  expect(judge(good("stored", 29), releases(30, 7))).toEqual({ passes: false, text: "WORSE than 1.0.0" });
  expect(judge(bad("repeats", 1), releases(1, 0))).toEqual({ passes: false, text: "WORSE than 1.1.0" });
});

it("with a tolerance of 25%, the compatibility check passes a measurement that is 25% worse and fails one that is 26% worse", () => {
  const tolerance = 0.25;
  const counts = [
    ...[75, 74].map((value) => good("kept", value, { tolerance })),
    ...[125, 126].map((value) => bad("written", value, { tolerance })),
  ];
  expect(counts.map((count) => judge(count, releases(100, 100)).passes)).toEqual([true, false, true, false]);
});

it("a deliberate difference from one release is accepted with its reason, but the other release is still compared", () => {
  const deliberate = { release: "1.0.0", reason: "It inherits the setting." };
  const verdicts = [2, 1].map((hours) => judge(good("hours", hours, { deliberate }), releases(24, 2)));
  expect(verdicts).toEqual([
    { passes: true, text: "deliberate", reason: deliberate.reason },
    { passes: false, text: "WORSE than 1.1.0" },
  ]);
});

it("the compatibility check fails as NOT MEASURED if a release has no measurement, or if every build measures zero", () => {
  const notMeasured = { passes: false, text: "NOT MEASURED" };
  expect(judge(good("stored", 30), releases(Number.NaN, 30))).toEqual(notMeasured);
  expect(judge(good("stored", 0), releases(0, 0))).toEqual(notMeasured);
});

it("the compatibility check fails a measurement that misses its required value, even if every release misses it too", () => {
  const verdicts = [
    judge(good("stored", 2, { required: 3 }), releases(2, 2)),
    judge(good("stored", 3, { required: 3 }), releases(0, 0)),
    judge(bad("duplicates", 1, { required: 0 }), releases(1, 1)),
    judge(bad("duplicates", 0, { required: 0 }), releases(1, 1)),
  ];
  expect(verdicts.map(({ text }) => text)).toEqual(["MUST BE 3", "ok", "MUST BE 0", "ok"]);
});
