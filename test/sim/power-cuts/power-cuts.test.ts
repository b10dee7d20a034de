import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

test("power cuts lose only unacknowledged messages, and reuse no id", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= sample(2, 200); seed += 1)
    results.push(await run({ seed, nodes: 1, length: "short", mode: "power-cuts" }));
  expect(violations(results)).toEqual([]);
  expect(total(results, "unsynced messages lost")).toBeGreaterThan(0);
});
