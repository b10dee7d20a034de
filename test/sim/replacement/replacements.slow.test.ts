import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { FAULT_KINDS } from "../faults/fault-kind.ts";
import { REPLACING } from "../mutants/replacement-mutants.ts";
import { SLICE_TIMEOUT_MS, totalFaults, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(12, 100);
const KINDS = FAULT_KINDS.filter((kind) => /replaces itself|during a replacement/.test(kind));

test("members with wiped disks rejoin automatically, despite faults at every step", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => KINDS.filter((kind) => totalFaults(results, kind) === 0);
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1)
    results.push(await run({ length: "short", seed, nodes: seed % 3 === 0 ? 5 : 3, ...REPLACING }));
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});
