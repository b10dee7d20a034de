/**
 * Shows that the checks of the mode `groups` can fail. A cluster at version 11 behaves as release 1.3.0 does, and breaks
 * each of these rules. The same seed passes at the newest version.
 */

import { expect, test } from "vitest";
import { SLICE_TIMEOUT_MS } from "../runner/slice.ts";
import { run } from "../simulation.ts";
import { type OneGroup, oneGroup } from "./conditions.ts";

const LOST = /does not deliver \d+ messages|shows 0 dropped, after/;
const SEEDS_MAX = 10;

const CASES: readonly [string, OneGroup, RegExp][] = [
  ["a deny rule destroys the backlog", { troubles: ["denials", "absences"] }, LOST],
  ["blocking the workers' users destroys the backlog", { troubles: ["blocks", "absences"] }, LOST],
  ["revoking a grant destroys the backlog", { troubles: ["revocations", "absences"] }, LOST],
  ["a full queue drops messages that are on disk", { troubles: ["absences"], queueMax: 12 }, LOST],
  [
    "one message crashes the workers without end",
    { scenarios: ["poison"] },
    /rule 4: .* does not set poison\d+ aside/,
  ],
  ["a rejected message vanishes", { troubles: ["rejections"] }, /rule 5: .* has no dead letter/],
  ["a group cannot start at an earlier message", { scenarios: ["late start"] }, /cannot start/],
  ["a group's counts end with it", { scenarios: ["end"] }, /rule 6: .* shows 0 dropped/],
];

test.each(CASES)("at cluster version 11, %s", { timeout: SLICE_TIMEOUT_MS }, async (_, group, shows) => {
  const { profile } = oneGroup(group);
  const violationOf = async (seed: number, more: object): Promise<string | null> =>
    (await run({ mode: "groups", length: "short", seed, nodes: 1, profile: { ...profile, ...more } }))
      .violation;
  let seed = 0;
  let violation: string | null = null;
  while (violation === null && seed < SEEDS_MAX) {
    seed += 1;
    violation = await violationOf(seed, { clusterVersionMax: 11 });
  }
  expect(violation).toMatch(shows);
  expect(await violationOf(seed, {})).toBeNull();
});
