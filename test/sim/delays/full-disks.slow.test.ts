/** Simulation runs in which delays, schedules, wills and presence timeouts become due while the disks are full. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { delaying } from "../mutants/mutant.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(4, 100);
const WAYS = [
  "entries without room",
  "wills that waited for room",
  "delayed publishes",
  "presences ended",
] as const;

test("messages that become due while the disks are full are all published once space is freed", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => WAYS.filter((way) => total(results, way) === 0);
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1) {
    const more = { hasFullDisks: true, hasSchedules: seed % 3 === 0, clients: 2, tabs: 3, hostileMs: 3_000 };
    results.push(await run({ length: "short", seed, nodes: seed % 2 === 0 ? 3 : 1, ...delaying(more) }));
  }
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});
