/** Helpers for the simulator's tests, which run short seeds in sequence and sum up the results. */
import type { FaultKind } from "../faults/fault-kind.ts";
import type { Size } from "../profile.ts";
import { type RunResult, run } from "../simulation.ts";

/** The timeout of these tests, which is generous because the machine may be busy. */
export const SLICE_TIMEOUT_MS = 600_000;

/** The shortest fault phase of these tests. Their fault phases are a third of the usual length, because they run on every change. */
const HOSTILE_MS_MIN = 250;
const HOSTILE_MS_MAX = 750;

/** Runs the seeds 1 to `seeds`, with a shorter fault phase than a usual short run. */
export async function runAll(nodes: Size, seeds: number, moreHostileMs = 0): Promise<RunResult[]> {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= seeds; seed += 1) {
    const hostileMs = moreHostileMs + HOSTILE_MS_MIN + ((seed * 89) % (HOSTILE_MS_MAX - HOSTILE_MS_MIN));
    results.push(await run({ length: "short", seed, nodes, profile: { hostileMs } }));
  }
  return results;
}

/** Returns each violation with its seed. */
export function violations(results: readonly RunResult[]): string[] {
  return results.flatMap(({ seed, violation }) => (violation === null ? [] : [`seed ${seed}: ${violation}`]));
}

/** Returns how often a kind of fault was injected in all runs. */
export function totalFaults(results: readonly RunResult[], kind: FaultKind): number {
  return results.reduce((sum, { faults }) => sum + (faults[kind] ?? 0), 0);
}

/** Returns the sum of a counter over all runs. */
export function total(results: readonly RunResult[], what: keyof RunResult["counts"]): number {
  return results.reduce((sum, { counts }) => sum + counts[what], 0);
}
