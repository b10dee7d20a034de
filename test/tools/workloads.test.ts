/** The calculations and checks of the failover, house and subscribers benchmarks. */
import { expect, it } from "vitest";
import { judgePayloads, longestGap } from "../../load/bench/parts/failover.js";
import { mergeRounds } from "../../load/bench/parts/house.js";
import type { Row } from "../../load/bench/report.js";

it("finds the longest outage when retried messages are acknowledged out of order", () => {
  expect(longestGap([1_000, 1_020, 2_300, 1_900, 1_920])).toBe(880);
});

it.each([
  [["b", "a"], "ok"],
  [["a"], "1 LOST"],
  [["a", "a"], "1 LOST"],
  [["a", "b", "a"], "1 DUPLICATED"],
])("judges the stored messages %j after a failover as %s", (stored, expected) => {
  expect(judgePayloads(["a", "b"], stored)).toBe(expected);
});

it("keeps the samples and the failure of every round of a house", () => {
  const sample = { dailyGb: 1, proof: "ok" };
  const row: Row = { work: "QoS 0", name: "jangada", samples: [sample] };
  const other = { ...row, work: "QoS 1" };
  expect(mergeRounds([row, other, { ...row, samples: [], failure: "FAILED" }, row])).toEqual([
    { ...row, samples: [sample, sample], failure: "FAILED" },
    other,
  ]);
});
