/** Tests a webhook's retry settings: how `giveUpSeconds` is stored, and that `ownRetries` shows a change from the defaults. */
import { afterAll, beforeAll, expect, it } from "vitest";
import { receiver } from "../../support/endpoints.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api } from "./api.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
});
afterAll(() => node.close());

it("a webhook reports ownRetries: true only after its retry settings are changed from the defaults", async () => {
  const { url: to } = await receiver();
  const patch = (change: object) => api.do("PATCH /consumers/own", change);
  const { maxAttempts, backoffSeconds, ownRetries, giveUpSeconds } = await api.add("own", { to });
  const defaults = { maxAttempts, backoffSeconds, ownRetries, giveUpSeconds };
  expect(defaults).toMatchObject({ ownRetries: false, giveUpSeconds: 259_200 });
  expect(await api.add("own", { to, ...defaults })).toMatchObject(defaults);
  expect(await api.add("own", { to, maxAttempts, backoffSeconds })).toMatchObject(defaults);

  const own = { ownRetries: true };
  expect(await patch({ maxAttempts: 5 })).toMatchObject(own);
  expect(await patch({ maxOpen: 2 })).toMatchObject(own);
  expect(await api.add("own", { to, maxAttempts, backoffSeconds })).toMatchObject(own);
  await patch({ backoffSeconds: [7] });
  expect(await patch({ maxAttempts: null })).toMatchObject(own);
  expect(await patch({ backoffSeconds: null })).toMatchObject(defaults);
});

it("a webhook keeps its giveUpSeconds setting until it is reset, and a pull consumer refuses that setting", async () => {
  const { url: to } = await receiver();
  const patch = (change: object) => api.do("PATCH /consumers/time", change);
  await api.add("time", { to, giveUpSeconds: 60 });
  expect(await patch({ maxOpen: 2 })).toMatchObject({ giveUpSeconds: 60, ownRetries: false });
  expect(await patch({ giveUpSeconds: null })).toMatchObject({ giveUpSeconds: 259_200 });
  const refusal = await api.ask("PATCH /consumers/time", { to: null, giveUpSeconds: 60 });
  expect(refusal.json.detail).toContain("needs `to`");
});
