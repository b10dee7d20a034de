/** What the tests of the simulator share: short lives one after the other, and what they come to. */
import type { FaultKind } from "./fault-kind.js";
import type { Size } from "./profile.js";
import { type RunResult, run } from "./simulation.js";

/** A machine that has other things to do takes longer. */
export const SLICE_TIMEOUT_MS = 600_000;

/** A third of what a short life is given: they are run with every change. */
const HOSTILE_MS_MIN = 250;
const HOSTILE_MS_MAX = 750;

/** Shorter than short lives, so many from seed 1 on. */
export async function runAll(nodes: Size, seeds: number, moreHostileMs = 0): Promise<RunResult[]> {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= seeds; seed += 1) {
    const hostileMs = moreHostileMs + HOSTILE_MS_MIN + ((seed * 89) % (HOSTILE_MS_MAX - HOSTILE_MS_MIN));
    results.push(await run({ length: "short", seed, nodes, profile: { hostileMs } }));
  }
  return results;
}

/** What was broken, and by which seed. */
export function violations(results: readonly RunResult[]): string[] {
  return results.flatMap(({ seed, violation }) => (violation === null ? [] : [`seed ${seed}: ${violation}`]));
}

/** How often something went wrong on purpose in all of them. */
export function totalFaults(results: readonly RunResult[], kind: FaultKind): number {
  return results.reduce((sum, { faults }) => sum + (faults[kind] ?? 0), 0);
}

/** How often something was done in all of them. */
export function total(results: readonly RunResult[], what: keyof RunResult["counts"]): number {
  return results.reduce((sum, { counts }) => sum + counts[what], 0);
}
