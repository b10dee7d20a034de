/** Simulation runs with transactions, in addition to the usual faults. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { TRANSACTING } from "../mutants/transaction-mutants.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(2, 100);
const WAYS = ["transactions", "unmet conditions", "transactions repeated", "fenced workers"] as const;

test("under faults, each transaction succeeds or fails as the model predicts", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => WAYS.filter((way) => total(results, way) === 0);
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1)
    results.push(await run({ length: "short", seed, nodes: seed % 2 === 0 ? 1 : 3, ...TRANSACTING }));
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});
