/** Simulation runs with request/reply clients, in addition to the usual faults. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { calling, withEdges } from "../mutants/mutant.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(3, 60);
const WAYS = ["requests answered", "repeated requests answered", "requests without a reply"] as const;
const KINDS = [
  [1, calling({ hasUsers: true })],
  [3, calling()],
  [3, withEdges({ callers: 2, hostileMs: 2_000 })],
] as const;

test("under faults, each request returns the first reply to it, or fails once it has expired", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => WAYS.filter((way) => total(results, way) === 0);
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1) {
    const [nodes, conditions] = KINDS[seed % KINDS.length]!;
    results.push(await run({ length: "short", seed, nodes, ...conditions }));
  }
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});
