/** Runs a few hundred programs of the model test of `watch`. `npm run model watch` runs more, and replays a seed. */
import { expect, it } from "vitest";
import { loadBuilds } from "../../watch-model/builds.ts";
import { violationsOf } from "../../watch-model/model.ts";

it("keeps the rules of watch in generated programs", async () => {
  const builds = await loadBuilds();
  const first = Number(process.env["TEST_SEED"] || 1);
  const found: string[] = [];
  for (let seed = first; seed < first + 200; seed += 1)
    for (const [rule, text] of await violationsOf(builds, seed)) found.push(`seed ${seed}, ${rule}: ${text}`);
  expect(found).toEqual([]);
});
