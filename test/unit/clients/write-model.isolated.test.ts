/** Runs a few hundred programs of the client's model test. `npm run model client` runs more, and replays a seed. */
import { expect, it } from "vitest";
import { loadClient } from "../../client-model/load-client.ts";
import { violationsOf } from "../../client-model/model.ts";

const PROGRAMS = 500;

it("keeps the rules for writes in generated programs", async () => {
  const client = await loadClient();
  const first = Number(process.env["TEST_SEED"] || 1);
  const found: string[] = [];
  for (let seed = first; seed < first + PROGRAMS; seed += 1)
    for (const [rule, text] of await violationsOf(client, seed)) found.push(`seed ${seed}, ${rule}: ${text}`);
  expect(found).toEqual([]);
});

it.each([
  ["a page's first token arrives just after a change of user", 72_138],
  ["a closing client's batch is too large, and is halved several times", 48_821],
])("keeps the rules when %s", async (_, seed) => {
  expect([...(await violationsOf(await loadClient(), seed))]).toEqual([]);
});
