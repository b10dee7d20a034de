/** Simulation runs in which topics that are used once reach `--max-topics`. `EvictionAudit` checks every eviction. */

import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { withJobTopics } from "../mutants/idle-topic-mutants.ts";
import { withEdges } from "../mutants/mutant.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

test.each([
  ["one node with rules and backlogs", 1, withJobTopics({ hasRules: true, offlineSessions: 1 })],
  ["three nodes with subscribers", 3, withJobTopics({ subscribers: 2, clients: 1, hasOldBuilds: true })],
  ["edges and workers", 3, withEdges({ hasJobTopics: true, hostileMs: 2_000 })],
] as const)(
  "under faults, idle topics are evicted only as documented: %s",
  { timeout: SLICE_TIMEOUT_MS },
  async (_, nodes, conditions) => {
    const results: RunResult[] = [];
    for (let seed = 1; seed <= sample(2, 40); seed += 1)
      results.push(await run({ length: "short", seed, nodes, ...conditions }));
    expect(violations(results)).toEqual([]);
    expect(total(results, "topics evicted")).toBeGreaterThan(0);
  },
);
