/** Simulation runs with users whose permissions are granted and revoked, in addition to the usual faults. */
import { expect, test } from "vitest";
import { USERS } from "../mutants/mutant.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = 4;

test("after a permission is revoked, its user can neither receive nor publish new messages", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= SEEDS; seed += 1)
    results.push(await run({ length: "short", seed, nodes: 3, ...USERS }));
  expect(violations(results)).toEqual([]);
  for (const what of [
    "rights lost",
    "read by passing rights",
    "wills without the right",
    "publishes after a revocation",
    "restores",
  ] as const) {
    expect(total(results, what), what).toBeGreaterThan(0);
  }
});
