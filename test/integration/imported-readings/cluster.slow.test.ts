/** Tests imported readings on several nodes, under retention, and in backups. */
import { expect, it } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { nodeIn, said } from "../backup/support.ts";
import { read } from "../clients/reading.ts";
import { edgeOf, post, started, threeMembers } from "../edges/stage.ts";
import { clientOf, minutes } from "./support.ts";

it("each value is stored once when all members and an edge import overlapping data concurrently", async () => {
  const members = await threeMembers();
  const clients = [...members, await edgeOf(members)].map((node) => clientOf(node));
  const results = await Promise.all(
    clients.map(({ imports }, at) => imports.add("a/b", minutes(at * 100, 12_000))),
  );
  expect(results.reduce((sum, { added }) => sum + added, 0)).toBe(12_000);
  for (const client of clients) {
    expect(await read(client.imports.read("a/b"))).toHaveLength(12_000);
    const { points } = await client.series("a/b", { field: "kWh", step: "1y", zone: "UTC", sum: true });
    expect(points).toMatchObject([{ sum: 12_000 }]);
  }
});

it("imported readings are exempt from the limits on live messages, and evict none of them", async () => {
  const node = await started({ retentionBytes: 2 ** 21, messageSegmentBytes: 2 ** 20 });
  const { imports, retention, topics } = clientOf(node);
  for (const topic of ["other", "meter"]) await post(node, topic, "1");
  await imports.add(
    "meter",
    minutes(0, 80).map(({ time }) => ({ time, value: noise(100_000) })),
  );
  await retention.set("meter", { age: "1s", last: 1 });
  await expect.poll(async () => (await topics.get("meter")).messages, { timeout: 30_000 }).toBe(0);
  expect((await topics.get("other")).messages).toBe(1);
  expect(await read(imports.read("meter"))).toHaveLength(80);
});

it("imported readings outlast the node's retention age", async () => {
  const node = await started({ retentionAgeMs: 1_000 });
  const { imports, topics } = clientOf(node);
  expect(await imports.add("meter", minutes(0, 5))).toMatchObject({ liveRetentionMs: 1_000 });
  await post(node, "meter", "1");
  await expect
    .poll(() => topics.get("meter"), { timeout: 30_000 })
    .toMatchObject({ messages: 0, imported: 5 });
});

it("imported readings are restored from a backup, and duplicates are still detected", async () => {
  const dir = testDirectory("imports");
  const old = await nodeIn(`${dir}/old`);
  await clientOf(old).imports.add("meter", minutes(0, 3_000));
  await said(`backup ${dir}/b --url ${old.url}`);
  await said(`restore ${dir}/b --data-dir ${dir}/new`);
  const { imports } = clientOf(await nodeIn(`${dir}/new`));
  expect(await imports.add("meter", minutes(1_500, 3_001))).toMatchObject({ added: 1, duplicates: 1_500 });
  expect(await read(imports.read("meter"))).toEqual(minutes(0, 3_001));
});
