import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { REVERTING } from "../mutants/copy-mutants.ts";
import { SLICE_TIMEOUT_MS, totalFaults, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(9, 100);
const KINDS = ["member reverted to a copy", "copy catches up", "copy is outdated"] as const;

test("members restored from an old copy of their data catch up or are replaced, and no entry is lost", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => KINDS.filter((kind) => totalFaults(results, kind) === 0);
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1)
    results.push(await run({ length: "short", seed, nodes: seed % 3 === 0 ? 5 : 3, ...REVERTING }));
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});
