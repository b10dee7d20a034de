/** Simulation runs whose retention rules change constantly, in addition to the usual faults. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { withRules } from "../mutants/mutant.ts";
import { REPAIRS_UNDER_RULES } from "../mutants/retention-mutants.ts";
import { SLICE_TIMEOUT_MS, total, totalFaults, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(4, 120);
const WAYS = [
  "removed by a rule's age",
  "removed by a rule's last",
  "removed by a rule's budget",
  "refused by a rule",
] as const;

test("members keep every message that the retention rules require", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => WAYS.filter((way) => total(results, way) === 0);
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1) {
    const conditions = withRules(seed % 4 < 2 ? {} : { retentionBytes: 2_000, clients: 1 });
    results.push(await run({ length: "short", seed, nodes: seed % 2 === 0 ? 1 : 3, ...conditions }));
  }
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});

test("under retention rules, lost compressed files are repaired without violating the rules", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const repaired = (): number => totalFaults(results, "lost packed file repaired");
  for (let seed = 1; seed <= SEEDS || (seed <= 200 && repaired() === 0); seed += 1)
    results.push(await run({ length: "short", seed, nodes: 3, ...REPAIRS_UNDER_RULES }));
  expect(violations(results)).toEqual([]);
  expect(repaired()).toBeGreaterThan(0);
});
