/** Tests the correctness checks of the failover and house benchmarks. */
import { expect, it } from "vitest";
import { judgePayloads, longestGap } from "../../load/bench/parts/failover.ts";
import { mergeRounds } from "../../load/bench/parts/house.ts";
import type { Row } from "../../load/bench/report.ts";

it("finds the longest outage when retried messages are acknowledged out of order", () => {
  expect(longestGap([1_000, 1_020, 2_300, 1_900, 1_920])).toBe(880);
});

it.each([
  [["b", "a"], "ok"],
  [["a"], "1 LOST"],
  [["a", "a"], "1 LOST"],
  [["a", "b", "a"], "1 DUPLICATED"],
])("after a failover, the stored messages %j get the verdict %s", (stored, expected) => {
  expect(judgePayloads(["a", "b"], stored)).toBe(expected);
});

it("merging the rounds of the smart-home benchmark keeps every sample and any failure", () => {
  const sample = { dailyGb: 1, proof: "ok" };
  const row: Row = { work: "QoS 0", name: "jangada", samples: [sample] };
  const other = { ...row, work: "QoS 1" };
  expect(mergeRounds([row, other, { ...row, samples: [], failure: "FAILED" }, row])).toEqual([
    { ...row, samples: [sample, sample], failure: "FAILED" },
    other,
  ]);
});
