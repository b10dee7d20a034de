/** Tests the client against a node that ignores an option of a stream. */
import { expect, it } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { answer, type Deed, playNode, stream } from "./played-node.ts";

const listing =
  (unknown: string, deed: Deed): Deed =>
  (request, response) =>
    deed(request, response.setHeader("Jangada-Unknown-Parameters", unknown));
const ignoresWatch = listing("other; nearest=from, watch", stream("id: 5-0-abcd\n\n"));
const MANY_FILTERS = Array.from({ length: 70 }, (_, nth) => `t/${nth}`);

it.each<[string, Deed, (client: Jangada) => PromiseLike<unknown>]>([
  ["a watch", ignoresWatch, (client) => client.watch("t")],
  ["a presence list", ignoresWatch, (client) => client.presences("t")],
  [
    "a watch with many filters",
    listing("watch", answer(400, { code: "invalid_request" })),
    (client) => client.watch(MANY_FILTERS),
  ],
])("%s fails with unsupported after a single request", async (_, deed, use) => {
  const played = await playNode(deed);
  const failure = { code: "unsupported", message: expect.stringContaining('"watch"') };
  await expect(use(new Jangada(played.url))).rejects.toMatchObject(failure);
  expect(played.asked).toHaveLength(1);
});

it("a subscription that was open keeps trying while a node does not know its option", async () => {
  const played = await playNode(stream(":\n\n", "ends"), listing("until", stream(":\n\n")), answer(204));
  for await (const _ of new Jangada(played.url).subscribe("t", { until: "end" }));
  expect(played.asked).toHaveLength(3);
});

it("a parameter that a proxy has added does not fail a subscription", async () => {
  const played = await playNode(listing("apikey", stream(":\n\n")));
  const client = new Jangada(played.url);
  await expect(client.subscribe("t")).resolves.toBeDefined();
  await client.close();
});
