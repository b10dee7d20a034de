/** Simulation runs in which one member's links pass only small frames. */

import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { BLACK_HOLES } from "../mutants/stalled-leader-mutants.ts";
import type { Size } from "../profile.ts";
import { SLICE_TIMEOUT_MS, total, totalFaults, violations } from "../runner/slice.ts";
import { type RunOptions, type RunResult, run } from "../simulation.ts";

async function runSeeds(nodes: Size, seeds: number, options: Partial<RunOptions>): Promise<RunResult[]> {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= seeds; seed += 1)
    results.push(await run({ length: "short", seed, nodes, ...options }));
  return results;
}

test.each([3, 5] as const)(
  "with one of %i voters behind a black hole, the others keep committing large writes",
  async (nodes) => {
    const results = await runSeeds(nodes, sample(nodes === 3 ? 6 : 3, 40), BLACK_HOLES);
    expect(violations(results)).toEqual([]);
    expect(total(results, "writes beside a black hole")).toBeGreaterThan(results.length);
    expect(total(results, "stalled leaders replaced")).toBeGreaterThan(0);
    expect(totalFaults(results, "connection stalled")).toBeGreaterThan(0);
  },
  SLICE_TIMEOUT_MS,
);

test(
  "a leader is replaced when it loses the large writes of a learner, and nobody else has any",
  async () => {
    // This seed adds a learner as the only writer, and drops the large frames on their way to the leader.
    const lines: string[] = [];
    const print = (line: string): number => lines.push(line);
    const result = await run({ length: "short", seed: 113, nodes: 3, ...BLACK_HOLES, print });
    expect(result.violation).toBeNull();
    expect(lines).toContainEqual(expect.stringMatching(/ n4 +the leader sends heartbeats but cannot commit/));
  },
  SLICE_TIMEOUT_MS,
);

test(
  "every invariant holds when black holes coincide with the other faults",
  async () => {
    const profile = { hasBlackHoles: true, hostileMs: 4_000, strokeMs: 500, thinkMs: 100, readMs: 100 };
    const results = await runSeeds(3, sample(4, 40), { mode: "safety", profile });
    expect(violations(results)).toEqual([]);
    expect(total(results, "stalled leaders replaced")).toBeGreaterThan(0);
    expect(total(results, "crashes")).toBeGreaterThan(0);
  },
  SLICE_TIMEOUT_MS,
);
