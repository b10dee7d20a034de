/** Tests that time series show imported and live readings together. */
import { afterAll, beforeAll, expect, it } from "vitest";
import type { SeriesOptions } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { clientOf, minutes, START_MS } from "./support.ts";

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

const YEARLY = { step: "1y", zone: "UTC" };

it("a series counts each imported and live reading in its range once, even after a repeated import", async () => {
  const client = clientOf(node);
  await client.publish("sum", JSON.stringify({ kWh: 100, Time: Date.now() }));
  for (const _ of [1, 2]) await client.imports.add("sum", minutes(0, 10));
  const sums = async (options: SeriesOptions = {}) =>
    (await client.series("sum", { ...YEARLY, field: "kWh", sum: true, ...options })).points.map(
      ({ sum }) => sum,
    );
  for (const time of [undefined, "Time", "(stored)"]) expect(await sums({ time })).toEqual([10, 100]);
  expect(await sums({ since: new Date(START_MS + 60_000), before: new Date(START_MS + 240_000) })).toEqual([
    3,
  ]);
  expect(await sums({ since: "1h" })).toEqual([100]);
  expect(await sums({ last: 1 })).toEqual([100]);
  await client.imports.delete("sum");
  expect(await sums()).toEqual([100]);
});

it("a counter series includes readings that were imported later and out of order", async () => {
  const client = clientOf(node);
  await client.publish("counter", "110");
  await client.imports.add("counter", minutes(1, 2, 103));
  await client.imports.add("counter", minutes(0, 1, 100));
  const { points } = await client.series("counter", { ...YEARLY, kind: "counter" });
  expect(points.map(({ increase }) => increase)).toEqual([3, 7]);
});

it("a series by filter finds a topic that has only imported readings, and suggests its fields", async () => {
  const client = clientOf(node);
  await client.imports.add("old/switch", minutes(0, 2, "ON"));
  await client.imports.add("old/meter", minutes(0, 2));
  expect((await client.seriesList("old/#", YEARLY)).series).toMatchObject([
    { topic: "old/meter", points: [], hint: expect.stringContaining("kWh") },
    { topic: "old/switch", points: [{ count: 2, mean: 1 }] },
  ]);
});
