/** Simulation runs with the default retention settings, on disks that other programs fill and free. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { LONG_FULL, withDefaults } from "../mutants/default-limit-mutants.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(1, 40);
const SEEDS_MAX = 40;

test.each([
  ["removed by the default limits", 3, withDefaults({ hasRules: true })],
  ["removed by the backlog limit", 1, withDefaults({ offlineSessions: 1 })],
  ["backlogs that refuse", 3, withDefaults({ hasAbandonedQueue: true, hasRefusals: true })],
  ["later jobs removed", 3, LONG_FULL],
] as const)(
  "the default limits hold under faults: %s",
  { timeout: SLICE_TIMEOUT_MS },
  async (count, nodes, conditions) => {
    const results: RunResult[] = [];
    for (let seed = 1; seed <= SEEDS || (seed <= SEEDS_MAX && total(results, count) === 0); seed += 1)
      results.push(await run({ length: "short", seed, nodes, ...conditions }));
    expect(violations(results)).toEqual([]);
    expect(total(results, count)).toBeGreaterThan(0);
  },
);
