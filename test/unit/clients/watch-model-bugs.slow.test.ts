/** Tests that the model test of `watch` finds a planted bug for each event through which a watch must stay right. */
import { expect, it } from "vitest";
import { loadBuilds, PLANTED } from "../../watch-model/builds.ts";
import { violationsOf } from "../../watch-model/model.ts";

it.each(Object.keys(PLANTED) as (keyof typeof PLANTED)[])("finds the planted bug for: %s", async (bug) => {
  const builds = await loadBuilds(bug);
  let seed = 1;
  while (seed < 1_000 && (await violationsOf(builds, seed)).size === 0) seed += 1;
  expect(seed).toBeLessThan(1_000);
});
