/** Simulation runs with sensors and alarm rules, in addition to the usual faults. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { withAlarms } from "../mutants/alarm-mutants.ts";
import type { Profile, Size } from "../profile.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(3, 60);
const WAYS = [
  "silences raised",
  "excesses raised",
  "alarms cleared",
  "alarms older than their rule",
  "alarms put off by trouble",
  "values between thresholds",
  "unreadable values under an alarm",
  "planted alarms",
  "alarms raised by a backlog",
] as const;

const KINDS: readonly (readonly [Size, Partial<Profile>])[] = [
  [1, { hasFullDisks: true, workers: 1 }],
  [3, { hasOldBuilds: true }],
  [1, { hasEdges: true }],
];

test("under faults, each alarm is raised and cleared once, and never raised early", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => WAYS.filter((way) => total(results, way) === 0);
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1) {
    const [nodes, more] = KINDS[seed % KINDS.length]!;
    results.push(await run({ length: "short", seed, nodes, ...withAlarms(more) }));
  }
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});
