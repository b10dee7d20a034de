/** Simulation runs with consumers, bridges and delayed publishes, in addition to the usual faults. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { bridging, consuming } from "../mutants/mutant.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(8, 60);
const WAYS = [
  "leases",
  "redriven leases",
  "fills",
  "fills of lanes",
  "failures without blame",
  "stale receipts",
  "dead letters",
  "pushes",
  "pushes into an outage",
  "delayed publishes",
  "delays replaced",
  "delays cancelled",
] as const;

test("under faults, each job is done or dead-lettered, and each delayed message is published once and on time", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= SEEDS; seed += 1) {
    const conditions = consuming({ hasDelays: true, hasUsers: seed % 8 === 4, hostileMs: 1_200 });
    results.push(await run({ length: "short", seed, nodes: seed % 3 === 0 ? 3 : 1, ...conditions }));
  }
  expect(violations(results)).toEqual([]);
  expect(WAYS.filter((way) => total(results, way) === 0)).toEqual([]);
});

const BRIDGE_WAYS = [
  "bridged out",
  "bridged in",
  "bridged in again",
  "refusals by PUBACK",
  "hang-ups on a message",
  "sessions of a bridge taken over",
] as const;

test("under faults, a bridge loses nothing in either direction, keeps each topic's order, and echoes nothing", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  for (let seed = 1; seed <= sample(6, 100); seed += 1)
    results.push(await run({ length: "short", seed, nodes: seed % 3 === 0 ? 3 : 1, ...bridging() }));
  expect(violations(results)).toEqual([]);
  expect(BRIDGE_WAYS.filter((way) => total(results, way) === 0)).toEqual([]);
});

test("with consumers, a bridge and delays, the same seed gives the same run", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const options = {
    length: "short",
    seed: 1,
    nodes: 1,
    ...consuming({ hasDelays: true, hasBridge: true, hostileMs: 600 }),
  } as const;
  const first = await run(options);
  expect(first.counts.leases).toBeGreaterThan(0);
  expect(await run(options)).toEqual(first);
});
