/** Simulation runs in which the workers of shared subscriptions crash and lose permissions. */

import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { SLICE_TIMEOUT_MS, total, totalFaults, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(3, 100);

test("groups lose nothing while workers crash, permissions change and nodes fail", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const isCovered = (): boolean =>
    total(results, "dead letters") > 0 && totalFaults(results, "group worker crashes") > 0;
  for (let seed = 1; seed <= SEEDS || (seed <= 40 && !isCovered()); seed += 1)
    results.push(await run({ mode: "groups", length: "short", seed, nodes: 3 }));
  expect(violations(results)).toEqual([]);
  expect(isCovered()).toBe(true);
});
