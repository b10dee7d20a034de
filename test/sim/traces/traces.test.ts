/** Simulation runs in which an operator traces messages. `Tracer` compares each answer with what the readers received. */

import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import {
  TRACED_DEVICES,
  TRACED_OUTAGES,
  TRACED_QOS_0_BRIDGE,
  TRACED_QUEUES,
  TRACED_UNDER_RETENTION,
  TRACED_WORKERS,
} from "../mutants/trace-mutants.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(3, 40);

test.each([
  ["devices", 3, TRACED_DEVICES, "traced as dropped"],
  ["devices whose backlog is cut by retention", 3, TRACED_UNDER_RETENTION, "traces into a gap"],
  ["shared subscriptions and consumers", 1, TRACED_QUEUES, "traces of consumers"],
  ["the workers of a shared subscription", 1, TRACED_WORKERS, "traces of shared subscriptions"],
  ["a bridge that drops messages in an outage", 1, TRACED_OUTAGES, "traces of bridges"],
  ["a bridge to a broker with Maximum QoS 0", 1, TRACED_QOS_0_BRIDGE, "traces of bridges"],
] as const)(
  "under faults, no trace to %s is false",
  { timeout: SLICE_TIMEOUT_MS },
  async (_, nodes, conditions, count) => {
    const results: RunResult[] = [];
    const isCovered = (): boolean =>
      total(results, count) > 0 && total(results, "traced as acknowledged") > 0;
    for (let seed = 1; seed <= SEEDS || (seed <= 40 && !isCovered()); seed += 1)
      results.push(await run({ length: "short", seed, nodes, ...conditions }));
    expect(violations(results)).toEqual([]);
    expect(isCovered()).toBe(true);
  },
);
