import { expect, it, onTestFinished } from "vitest";
import { Jangada } from "../../../clients/js/src/index.ts";
import { startTestNode } from "../../support/test-node.ts";

it("update with expiresSeconds sets the retained value's expiresAt, and can still clear the value", async () => {
  const node = await startTestNode();
  onTestFinished(() => node.close());
  const client = new Jangada(node.url);
  const options = { expiresSeconds: 600 };
  await client.update("cart", () => ["tea"], options);
  const cart = await client.retained("cart");
  expect(Number(cart?.expiresAt) - Number(cart?.publishedAt)).toBe(600_000);
  const cleared = { value: undefined, version: null };
  expect(await client.update("cart", () => null, options)).toEqual(cleared);
  expect(await client.update("cart", () => null, options)).toEqual(cleared);
});
