/** Tests the safety and liveness modes. The other files use the default mode. */

import { expect, test } from "vitest";
import { sample } from "../support/effort.ts";
import { profileOf, type Size } from "./profile.ts";
import { SLICE_TIMEOUT_MS, totalFaults, violations } from "./runner/slice.ts";
import { type Mode, type RunResult, run } from "./simulation.ts";
import { Chance } from "./world/chance.ts";

/** The number of seeds for the test of safety mode. That test counts crashes, and their number varies a lot between seeds. */
const SEEDS = 10;

async function runAbout(mode: Mode, nodes: Size, seeds: number): Promise<RunResult[]> {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= seeds; seed += 1)
    results.push(await run({ mode, length: "short", seed, nodes }));
  return results;
}

test("in liveness mode, a fault-free majority keeps serving while the other nodes keep failing", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results = await runAbout("liveness", 3, sample(3, 4));
  expect(violations(results)).toEqual([]);
  expect(totalFaults(results, "minority in trouble for good")).toBeGreaterThan(1);
});

test("in safety mode, a run is twice as long and injects faults until its end", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  let lateCrashes = 0;
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const usualMs = profileOf(new Chance(seed).stream("profile"), 3, "short", "either").hostileMs;
    const print = (line: string): void => {
      if (/^ *[\d.]+ n\d+ +crash /.test(line) && Number.parseFloat(line) > 1.5 * usualMs) lateCrashes += 1;
    };
    const result = await run({ mode: "safety", length: "short", seed, nodes: 3, print });
    expect(result.simulatedMs).toBeGreaterThanOrEqual(2 * usualMs);
    results.push(result);
  }
  expect(violations(results)).toEqual([]);
  // The default mode injects no crash this late. The limit is far below the usual count, so that the test is not flaky.
  expect(lateCrashes).toBeGreaterThan(SEEDS / 2);
});
