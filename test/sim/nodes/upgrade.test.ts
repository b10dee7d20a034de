/** Simulation runs that begin at the last release's cluster version, and are upgraded. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import type { Size } from "../profile.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type Mode, type RunResult, run } from "../simulation.ts";
import { SHORT_UPGRADE } from "./upgrade.ts";

const SEEDS = sample(2, 50);
const SEEDS_MAX = 20;

test.each<[Mode, Size]>([
  ["both", 1],
  ["both", 3],
  ["groups", 3],
])(
  "every invariant holds through an upgrade under faults: mode %s, %i nodes",
  { timeout: SLICE_TIMEOUT_MS },
  async (mode, nodes) => {
    const results: RunResult[] = [];
    const isCovered = (): boolean => total(results, "upgrades under faults") > 0;
    for (let seed = 1; seed <= SEEDS || (seed <= SEEDS_MAX && !isCovered()); seed += 1)
      results.push(await run({ mode, length: "short", seed, nodes, profile: SHORT_UPGRADE }));
    expect(violations(results)).toEqual([]);
    expect(isCovered()).toBe(true);
  },
);
