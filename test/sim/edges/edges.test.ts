/** Simulation runs in which edges and workers also serve clients. For longer runs, use `npm run sim -- --edges`. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { withEdges } from "../mutants/mutant.ts";
import type { Profile, Size } from "../profile.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(3, 45);
const WAYS = [
  "edges admitted anew",
  "connections ended with their edge",
  "edges forgotten with presences",
  "pages read from a member",
  "changes of member",
  "clients kept through a change of member",
  "links full",
  "states loaded again",
] as const;

const KINDS: readonly (readonly [Size, Partial<Profile>])[] = [
  [1, { hasUsers: true, workers: 1, whimMs: 400, hostileMs: 2_500 }],
  [1, { tabs: 6, announcesClients: true, roamers: 1, hostileMs: 2_000 }],
  [3, { clients: 2, members: 2, hasFullDisks: true, strokeMs: 400, hostileMs: 1_500 }],
];

test("under faults, every invariant holds for the clients of edges and workers", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => WAYS.filter((way) => total(results, way) === 0);
  // A product change alters what each seed does, so run more seeds until every expected case has occurred.
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1) {
    const [nodes, more] = KINDS[(seed - 1) % KINDS.length]!;
    results.push(await run({ length: "short", seed, nodes, ...withEdges(more) }));
  }
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});

test("with edges, the same seed gives the same run", async () => {
  const options = {
    length: "short",
    seed: 7,
    nodes: 3,
    mode: "safety",
    ...withEdges({ hostileMs: 2_000 }),
  } as const;
  const first = await run(options);
  expect(first.counts["commands of edges"]).toBeGreaterThan(0);
  expect(await run(options)).toEqual(first);
});
