/** What a run can be about: that nothing is ever wrong, or that whoever can serve does. The usual runs are in the other files. */

import { expect, test } from "vitest";
import { sample } from "../support/effort.js";
import { Chance } from "./chance.js";
import { profileOf, type Size } from "./profile.js";
import { type Mode, type RunResult, run } from "./simulation.js";
import { SLICE_TIMEOUT_MS, totalFaults, violations } from "./slice.js";

/** Seeds differ by a factor of three in their crashes: a few of them say little about the others. */
const SEEDS = 10;

async function runAbout(mode: Mode, nodes: Size, seeds: number): Promise<RunResult[]> {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= seeds; seed += 1)
    results.push(await run({ mode, length: "short", seed, nodes }));
  return results;
}

test("a majority that is left alone serves, whatever becomes of the others", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results = await runAbout("liveness", 3, sample(3, 4));
  expect(violations(results)).toEqual([]);
  expect(totalFaults(results, "minority in trouble for good")).toBeGreaterThan(1);
});

test("a run that is about safety is twice as long, and hostile to its end", {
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
  // A usual run has no crash at all by then. The last quarters of these have several times as many as are asked for.
  expect(lateCrashes).toBeGreaterThan(SEEDS / 2);
});
