/** Simulation runs with browser tabs that announce their presence, and with `$clients/` announcements, in addition to the usual faults. */
import { expect, test } from "vitest";
import { sample } from "../../support/effort.ts";
import { withTabs } from "../mutants/mutant.ts";
import type { Profile, Size } from "../profile.ts";
import { SLICE_TIMEOUT_MS, total, violations } from "../runner/slice.ts";
import { type RunResult, run } from "../simulation.ts";

const SEEDS = sample(4, 60);
const WAYS = [
  "presences ended",
  "further holders",
  "infos replaced",
  "back within the grace",
  "holds lost with their node",
  "held again by a node taken for dead",
  "tabs ended by a revocation",
  "clients announced",
] as const;

/** These runs have few faults, so that a tab stays open long enough to lose its permission or to see its node declared dead. */
const KINDS: readonly (readonly [Size, Partial<Profile>])[] = [
  [1, { announcesClients: true, roamers: 2, hostileMs: 1_500 }],
  [1, { announcesClients: true, hasUsers: true, strokeMs: 2_000, hostileMs: 2_000 }],
  [3, { publishers: 1, thinkMs: 200, strokeMs: 2_000, goneAfterMs: 20, hostileMs: 4_000 }],
  [3, { announcesClients: true, roamers: 1, hostileMs: 1_000 }],
];

test("under faults, users go offline after their connections close, and $clients/ lists the connected clients", {
  timeout: SLICE_TIMEOUT_MS,
}, async () => {
  const results: RunResult[] = [];
  const unseen = (): string[] => WAYS.filter((way) => total(results, way) === 0);
  // A product change alters what each seed does, so run more seeds until every expected case has occurred.
  for (let seed = 1; seed <= SEEDS || (seed <= 8 * SEEDS && unseen().length > 0); seed += 1) {
    const [nodes, more] = KINDS[seed % KINDS.length]!;
    const conditions = withTabs(more);
    results.push(await run({ length: "short", seed, nodes, ...conditions }));
  }
  expect(violations(results)).toEqual([]);
  expect(unseen()).toEqual([]);
});
