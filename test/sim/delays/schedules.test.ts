/** Simulation runs with schedules, in addition to the usual faults. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { delaying, withLulls } from "../mutants/mutant.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const WAYS = ["occurrences of periods", "occurrences of cron", "schedules registered again"] as const;
const LATE_WAYS = ["late occurrences", "expired occurrences", "delays that waited for schedules"] as const;

test("under faults, each occurrence is published once, and every schedule continues afterwards", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= sample(6, 100); seed += 1)
    results.push(
      await run({
        length: "short",
        seed,
        nodes: seed % 2 === 0 ? 3 : 1,
        ...delaying({ hasSchedules: true }),
      }),
    );
  expect(violations(results)).toEqual([]);
  expect(WAYS.filter((way) => total(results, way) === 0)).toEqual([]);
});

test("after an outage, late messages are published in order with their due time, or have expired", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const outages = withLulls(
    { mishaps: ["outage"], quietMs: [1_000] },
    { hasDelays: true, hasSchedules: true, tabs: 0 },
  );
  const results: RunResult[] = [];
  for (let seed = 1; seed <= sample(3, 60); seed += 1)
    results.push(await run({ length: "short", seed, nodes: seed % 2 === 0 ? 3 : 1, ...outages }));
  expect(violations(results)).toEqual([]);
  expect(LATE_WAYS.filter((way) => total(results, way) === 0)).toEqual([]);
});
