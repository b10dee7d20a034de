/** Simulation runs with idle periods, each followed by one fault. In `npm run sim`, 40% of the long runs have such periods. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { withLulls } from "../mutants/mutant.ts";
import { SLICE_TIMEOUT_MS, total, totalFaults, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(2, 30);
const WAYS = [
  "connections given up",
  "writes given up",
  "late batches",
  "durations timed",
  "waiting clients served",
] as const;
const FAULTS = ["unnoticed restart", "long cut", "wall clock jump"] as const;

test("after a fault in an idle cluster, writes stay in order, no timer ends early, and waiting clients are served", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => [
    ...WAYS.filter((way) => total(results, way) === 0),
    ...FAULTS.filter((kind) => totalFaults(results, kind) === 0),
  ];
  // A product change alters what each seed does, so run more seeds until every expected case has occurred.
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1)
    results.push(
      await run({
        length: "short",
        seed,
        nodes: 3,
        ...withLulls({ quietMs: [5_000] }, { hasEdges: seed % 3 === 0 }),
      }),
    );
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});
