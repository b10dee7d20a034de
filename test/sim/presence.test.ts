/** Simulated lives with tabs that hold presences, and with `$clients/`, beside the usual faults. */
import { expect, test } from "vitest";
import { sample } from "../support/effort.js";
import { withTabs } from "./mutants/mutant.js";
import { type RunResult, run } from "./simulation.js";
import { SLICE_TIMEOUT_MS, total, violations } from "./slice.js";

const SEEDS = sample(6, 60);
const WAYS = [
  "presences ended",
  "further holders",
  "back within the grace",
  "holds lost with their node",
  "held again by a node taken for dead",
  "tabs ended by a revocation",
  "clients announced",
] as const;

test("no presence outlives its connections, and $clients/ agrees with the sessions", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const isAlone = seed % 2 === 0;
    const conditions = withTabs(
      isAlone
        ? { announcesClients: true, roamers: 2, hasUsers: seed % 4 === 2, hostileMs: 1_500 }
        : { strokeMs: 400, goneAfterMs: 20, hostileMs: 4_000 },
    );
    results.push(await run({ length: "short", seed, nodes: isAlone ? 1 : 3, ...conditions }));
  }
  expect(violations(results)).toEqual([]);
  expect(WAYS.filter((way) => total(results, way) === 0)).toEqual([]);
});
