/** Tests how the compatibility campaign decides whether this build measures worse than the last release. */
import { expect, it } from "vitest";
import { bad, good, judge } from "../../load/campaigns/compatibility/verdict.ts";

it("the compatibility check passes a measurement that is as good as in the release", () => {
  expect(judge(good("stored", 30), 30)).toEqual({ passes: true, text: "ok" });
  expect(judge(bad("refused", 0), 0)).toEqual({ passes: true, text: "ok" });
});

it("the compatibility check fails a measurement that is worse than in the release", () => {
  expect(judge(good("stored", 29), 30)).toEqual({ passes: false, text: "WORSE" });
  expect(judge(bad("repeats", 1), 0)).toEqual({ passes: false, text: "WORSE" });
});

it("with a tolerance of 25%, the compatibility check passes a measurement that is 25% worse and fails one that is 26% worse", () => {
  const tolerance = 0.25;
  const counts = [
    ...[75, 74].map((value) => good("kept", value, { tolerance })),
    ...[125, 126].map((value) => bad("written", value, { tolerance })),
  ];
  expect(counts.map((count) => judge(count, 100).passes)).toEqual([true, false, true, false]);
});

it("a deliberate difference from the release is accepted with its reason", () => {
  const deliberate = "It inherits the setting.";
  expect(judge(good("hours", 2, { deliberate }), 24)).toEqual({
    passes: true,
    text: "deliberate",
    reason: deliberate,
  });
});

it("the compatibility check fails as NOT MEASURED if the release has no measurement, or if both builds measure zero", () => {
  const notMeasured = { passes: false, text: "NOT MEASURED" };
  expect(judge(good("stored", 30), Number.NaN)).toEqual(notMeasured);
  expect(judge(good("stored", 0), 0)).toEqual(notMeasured);
});

it("the compatibility check fails a measurement that misses its required value, even if the release misses it too", () => {
  const verdicts = [
    judge(good("stored", 2, { required: 3 }), 2),
    judge(good("stored", 3, { required: 3 }), 0),
    judge(bad("duplicates", 1, { required: 0 }), 1),
    judge(bad("duplicates", 0, { required: 0 }), 1),
  ];
  expect(verdicts.map(({ text }) => text)).toEqual(["MUST BE 3", "ok", "MUST BE 0", "ok"]);
});
