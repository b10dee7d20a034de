/** Simulation runs with an ordered shared subscription. `KeyBook` checks the order in which its workers receive each key. */

import { expect, test } from "vitest";
import { sample } from "../../../support/effort.ts";
import { ORDERED_WORKERS, ORDERED_WORKERS_AT_EDGES } from "../../mutants/key-order-mutants.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../../runner/slice.ts";
import { type RunResult, run } from "../../simulation.ts";

const SEEDS = sample(3, 100);

test.each([
  ["nodes", ORDERED_WORKERS],
  ["nodes and edges", ORDERED_WORKERS_AT_EDGES],
] as const)(
  "each key stays in order while workers join, stall, crash and move between %s",
  { timeout: SLICE_TIMEOUT_MS },
  async (_, conditions) => {
    const results: RunResult[] = [];
    const isCovered = (): boolean =>
      total(results, "keys moved") > 0 && total(results, "given on to another member") > 0;
    for (let seed = 1; seed <= SEEDS || (seed <= 40 && !isCovered()); seed += 1)
      results.push(await run({ length: "short", seed, nodes: 3, ...conditions }));
    expect(violations(results)).toEqual([]);
    expect(isCovered()).toBe(true);
  },
);
